use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto::Builder,
    service::TowerToHyperService,
};
use onrush_catalog::{Command, Proposal};
use onrush_proto::internal::{
    AdmitReply, AdmitRequest,
    join_server::{Join, JoinServer},
};
use onrush_seams::TokioNetwork;
use onrush_types::{ClusterId, RequestId, Roles};
use tokio::net::TcpListener;
use tonic::{Request, Status};

use super::*;

#[derive(Debug, Clone, Copy)]
enum Build {
    Earlier,
    Previous,
    This,
}

struct Peer {
    cluster: ClusterId,
    build: Build,
}

#[tonic::async_trait]
impl Join for Peer {
    async fn hello(&self, _: Request<HelloRequest>) -> Result<Response<HelloReply>, Status> {
        let reply = HelloReply { cluster: write_cluster(self.cluster), name: "n1".to_owned(), ..HelloReply::default() };
        let mut response = Response::new(reply);
        match self.build {
            Build::Earlier => {}
            Build::Previous => drop(response.metadata_mut().insert(CONVERTS_KEY, MetadataValue::from_static("1"))),
            Build::This => mark_as_converting_build(&mut response),
        }
        Ok(response)
    }

    async fn admit(&self, _: Request<AdmitRequest>) -> Result<Response<AdmitReply>, Status> {
        Err(Status::unimplemented("not needed"))
    }
}

/// Serves one connection, and returns the address.
async fn serve(peer: Peer) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        let service = TowerToHyperService::new(JoinServer::new(peer));
        Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await
    });
    address
}

fn catalog(cluster: ClusterId, peer: String, level: u8) -> Catalog {
    let mut catalog = Catalog::default();
    let form = Command::FormCluster { cluster, voters: 3, name: "n1".parse().unwrap(), peer, roles: Roles::default() };
    for command in [form, Command::SetLevel { level: ClusterVersion(level), held: false }] {
        catalog.apply(&Proposal { request: RequestId::new(), at_ms: 0, command }).accepted().unwrap();
    }
    catalog
}

#[tokio::test]
async fn a_node_refuses_only_an_old_build_in_its_own_unconverted_cluster() {
    let network: Arc<dyn Network> = Arc::new(TokioNetwork);
    let own = ClusterId::new();
    for (cluster, build, level, is_refused) in [
        (own, Build::Earlier, 8, true),
        (own, Build::Previous, 9, true),
        (own, Build::This, 9, false),
        (own, Build::Previous, 10, false),
        (ClusterId::new(), Build::Earlier, 8, false),
    ] {
        let catalog = catalog(own, serve(Peer { cluster, build }).await, level);
        let expected = is_refused.then(|| OldMember { name: "n1".to_owned(), level: ClusterVersion(level) });
        assert_eq!(refuse_old_members(&catalog, &[], &network).await.err(), expected, "{build:?} {level}");
    }
}
