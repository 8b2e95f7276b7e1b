//! A server whose responses the test holds back, so that it knows where a function is.

use futures::FutureExt as _;
use onrush_tests::cluster::TIMEOUT;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    time::timeout,
};

pub(super) struct Origin {
    listener: TcpListener,
    /// For the messages of failures.
    situation: String,
}

/// A request of a function that has no response yet.
pub(super) struct HeldRequest {
    stream: BufReader<TcpStream>,
    pub(super) path: String,
    situation: String,
}

impl Origin {
    pub(super) async fn start(situation: String) -> Self {
        Self { listener: TcpListener::bind("127.0.0.1:0").await.unwrap(), situation }
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}/", self.listener.local_addr().unwrap())
    }

    pub(super) async fn next_request(&self) -> HeldRequest {
        let situation = self.situation.clone();
        let accepted = timeout(TIMEOUT, self.listener.accept()).await;
        let mut stream = BufReader::new(accepted.unwrap_or_else(|_| panic!("{situation}: no request")).unwrap().0);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(stream.read_line(&mut head).await.unwrap(), 0, "{situation}: {head}");
        }
        HeldRequest { stream, path: head.split(' ').nth(1).unwrap().to_owned(), situation }
    }

    pub(super) fn expect_no_request(&self) {
        assert!(self.listener.accept().now_or_never().is_none(), "{}: the call has run", self.situation);
    }

    /// Answers the first of a function's two requests, and waits for the second. Returns its path.
    pub(super) async fn expect_to_finish(&self, first: HeldRequest) -> String {
        first.answer().await;
        let second = self.next_request().await;
        let path = second.path.clone();
        second.answer().await;
        path
    }
}

impl HeldRequest {
    pub(super) async fn answer(mut self) {
        let response = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
        self.stream.write_all(response).await.unwrap_or_else(|error| panic!("{}: {error}", self.situation));
    }

    /// Waits until the function's side has closed the connection.
    pub(super) async fn expect_to_be_dropped(mut self) {
        let closed = timeout(TIMEOUT, self.stream.read_to_end(&mut Vec::new())).await;
        assert!(closed.is_ok(), "{}: the call goes on", self.situation);
    }
}
