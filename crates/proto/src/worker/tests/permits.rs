//! Loans of permits, over a link that can break.

use onrush_invoke::{HeldPermits, LentPermit, PermitPeer, PermitRequest};
use onrush_types::ClusterView;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Semaphore, watch},
    task::JoinHandle,
};

use super::*;
use crate::worker::{PermitsService, RemoteLenders};

struct Share(Arc<Semaphore>);

#[async_trait]
impl PermitPeer for Share {
    async fn lend(&self, _: PermitRequest) -> Result<LentPermit, InvokeError> {
        Ok(Box::new(Arc::clone(&self.0).acquire_owned().await.unwrap()))
    }

    async fn count_held(&self, _: NodeId, _: &FunctionName, cap: u32) -> HeldPermits {
        HeldPermits { own: cap, lent: u32::from(self.0.available_permits() == 0), borrowed: 0 }
    }
}

/// The only permit of a share, while another node has it.
struct Loan {
    share: Arc<Semaphore>,
    permit: LentPermit,
    link: JoinHandle<()>,
    lenders: RemoteLenders,
    _view: watch::Sender<Arc<ClusterView>>,
}

async fn borrow(deadline: Deadline) -> Loan {
    let (cluster, share) = (ClusterId::new(), Arc::new(Semaphore::new(1)));
    let view = watch::Sender::new(Arc::new(ClusterView::empty(WORKER)));
    let service = PermitsService::server(Arc::new(Share(Arc::clone(&share))), cluster, view.subscribe());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let lender = listener.local_addr().unwrap();
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
    tokio::spawn(tonic::transport::Server::builder().add_service(service).serve_with_incoming(incoming));

    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let lenders = RemoteLenders { me: NodeId(1), peers: peers(cluster, proxy.local_addr().unwrap()) };
    let link = tokio::spawn(async move {
        let (mut near, mut far) = (proxy.accept().await.unwrap().0, TcpStream::connect(lender).await.unwrap());
        drop(tokio::io::copy_bidirectional(&mut near, &mut far).await);
    });
    let function = call(Body::empty()).target.function;
    let request = PermitRequest { lender: WORKER, function, cap: 1, deadline, is_background: false };
    let permit = lenders.lend(request).await.unwrap();
    Loan { share, permit, link, lenders, _view: view }
}

#[tokio::test]
async fn a_permit_returns_when_its_borrower_drops_it() {
    let deadline = Deadline::after(Duration::from_secs(60));
    let loan = borrow(deadline).await;
    let held = loan.lenders.count_held(WORKER, &call(Body::empty()).target.function, 2).await;
    assert_eq!(held, HeldPermits { own: 2, lent: 1, borrowed: 0 });
    drop(loan.permit);
    drop(loan.share.acquire().await.unwrap());
    assert!(!deadline.has_passed());
}

#[tokio::test]
async fn a_permit_stays_lent_until_the_deadline_of_its_call_if_the_link_breaks() {
    let deadline = Deadline::after(Duration::from_secs(1));
    let loan = borrow(deadline).await;
    loan.link.abort();
    drop(loan.share.acquire().await.unwrap());
    assert!(deadline.has_passed(), "the call may still run");
}
