use std::{
    io::{Cursor, Write as _},
    sync::atomic::{AtomicUsize, Ordering},
    time::SystemTime,
};

use async_trait::async_trait;
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};
use zip::{ZipWriter, write::SimpleFileOptions};

use super::*;

const EXECUTABLE: &[u8] = b"#!/bin/sh\n";

fn digest(bytes: &[u8]) -> Digest {
    Digest(Sha256::digest(bytes).into())
}

fn wheel_with(executable: &[u8]) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    zip.start_file("deno-1.0.data/scripts/deno", SimpleFileOptions::default()).unwrap();
    zip.write_all(executable).unwrap();
    zip.finish().unwrap().into_inner()
}

fn respond_with(body: &[u8]) -> Vec<u8> {
    [format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", body.len()).as_bytes(), body].concat()
}

/// A server with the wheel of a release.
struct WheelServer {
    release: DenoRelease,
    requests: Arc<AtomicUsize>,
}

impl WheelServer {
    async fn start(wheel: &[u8], response: Vec<u8>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/deno.whl", listener.local_addr().unwrap());
        let requests = Arc::<AtomicUsize>::default();
        let counter = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    assert!(stream.read_buf(&mut head).await.unwrap() > 0);
                }
                counter.fetch_add(1, Ordering::SeqCst);
                stream.write_all(&response).await.ok();
            }
        });
        let wheel_bytes = wheel.len() as u64;
        let release = DenoRelease { url, wheel_bytes, wheel: digest(wheel), executable: digest(EXECUTABLE) };
        Self { release, requests }
    }

    async fn intact() -> Self {
        let wheel = wheel_with(EXECUTABLE);
        Self::start(&wheel, respond_with(&wheel)).await
    }

    fn start_node(&self, folder: &TempDir) -> Deno {
        Deno::new(DenoSource::Release(Some(self.release.clone()), folder.path().join("engines")))
    }

    fn requests(&self) -> usize {
        self.requests.load(Ordering::SeqCst)
    }
}

struct OtherNode(Deno);

#[async_trait]
impl CodePeers for OtherNode {
    async fn fetch(&self, name: &str, target: &Path) -> bool {
        let Some(mut code) = self.0.open_for_peer(name).await else { return false };
        io::copy(&mut code.file, &mut File::create(target).unwrap()).is_ok()
    }
}

#[tokio::test]
async fn the_wheel_is_downloaded_once_and_again_if_the_file_is_lost_or_damaged() {
    let (server, folder) = (WheelServer::intact().await, TempDir::new().unwrap());
    let deno = server.start_node(&folder);
    let (first, second) = tokio::join!(deno.install(), deno.install());
    let path = first.unwrap();
    assert_eq!((second.unwrap(), fs::read(&path).unwrap().as_slice()), (path.clone(), EXECUTABLE));
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o755);
    server.start_node(&folder).install().await.unwrap();
    assert_eq!(server.requests(), 1);

    fs::remove_file(&path).unwrap();
    deno.install().await.unwrap();
    fs::write(&path, "damaged").unwrap();
    server.start_node(&folder).install().await.unwrap();
    assert_eq!((fs::read(&path).unwrap().as_slice(), server.requests()), (EXECUTABLE, 3));
}

#[tokio::test]
async fn a_node_takes_the_file_of_another_one_unless_that_is_damaged() {
    let server = WheelServer::intact().await;
    let folders = [(); 3].map(|()| TempDir::new().unwrap());
    let original = server.start_node(&folders[0]).install().await.unwrap();
    assert!(server.start_node(&folders[0]).open_for_peer("../engines").await.is_none());

    for (folder, requests) in [(&folders[1], 1), (&folders[2], 2)] {
        let deno = server.start_node(folder);
        deno.use_peers(Arc::new(OtherNode(server.start_node(&folders[0]))));
        assert_eq!(fs::read(deno.install().await.unwrap()).unwrap(), EXECUTABLE);
        assert_eq!(server.requests(), requests);
        fs::write(&original, "damaged").unwrap();
    }
}

#[tokio::test]
async fn a_failed_download_says_why_and_leaves_no_file() {
    let (wheel, other) = (wheel_with(EXECUTABLE), wheel_with(b"another program"));
    let mut truncated = respond_with(&wheel);
    truncated.pop();
    for (pinned, response, reason) in [
        (&wheel, b"HTTP/1.1 404 Not Found\r\n\r\n".to_vec(), "the status is 404"),
        (&wheel, Vec::new(), "deno.whl failed"),
        (&wheel, truncated, "deno.whl failed"),
        (&wheel, respond_with(&other), "its sha256 is not"),
        (&wheel, respond_with(&vec![0; 1 << 20]), "its sha256 is not"),
        (&other, respond_with(&other), "has another hash"),
    ] {
        let (server, folder) = (WheelServer::start(pinned, response).await, TempDir::new().unwrap());
        let error = server.start_node(&folder).install().await.unwrap_err();
        let PrepareError::Failed(why) = error else { panic!("{error:?}") };
        assert!(why.contains(reason) && why.contains("ONRUSH_DENO"), "{why}");
        assert_eq!(fs::read_dir(folder.path().join("engines")).unwrap().count(), 0, "{why}");
    }
}

#[tokio::test]
async fn an_upgrade_deletes_the_earlier_release() {
    let (server, folder) = (WheelServer::intact().await, TempDir::new().unwrap());
    let engines = folder.path().join("engines");
    fs::create_dir(&engines).unwrap();
    File::create(engines.join("deno-earlier")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    let path = server.start_node(&folder).install().await.unwrap();
    assert_eq!(fs::read_dir(engines).unwrap().map(|entry| entry.unwrap().path()).collect::<Vec<_>>(), [path]);
}
