mod golden; // files of older formats stay readable
mod rows; // rows and the catalog are the same state

use onrush_catalog::Command;
use onrush_raft::storage::{
    StorageConfig,
    memory_disk::{self, MemoryDisk},
};
use onrush_types::{
    ArtifactRef, ClusterId, Digest, FunctionSpec, Qualifier, RequestId, Roles, RouteFilter, RouteSpec, RuntimeKind,
};

use super::*;
use crate::CatalogStorage;

fn open(disk: &MemoryDisk) -> CatalogStorage {
    memory_disk::open(disk, &StorageConfig::default()).unwrap()
}

fn label(text: &str) -> Label {
    text.parse().unwrap()
}

fn function_name(name: &str) -> FunctionName {
    FunctionName::new(label("default"), label(name))
}

fn propose(command: Command) -> Proposal {
    Proposal { request: RequestId::new(), at_ms: 1_700_000_000_000, command }
}

fn form_cluster() -> Proposal {
    propose(Command::FormCluster {
        cluster: ClusterId::new(),
        voters: 3,
        name: label("a"),
        peer: "127.0.0.1:7071".into(),
        roles: Roles::default(),
    })
}

/// `seed` selects the artifact.
fn put_function(name: &str, seed: u8) -> Proposal {
    let spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest([seed; 32]), size: 1 });
    propose(Command::PutFunction { name: function_name(name), spec, expected: None })
}

fn set_route(name: &str, function: &str, path: &str) -> Proposal {
    let parameters = [("rate".to_owned(), "100/s".into()), ("burst".to_owned(), 7.into())].into_iter().collect();
    let spec = RouteSpec {
        host: Some("example.com".to_owned()),
        path: path.to_owned(),
        methods: vec!["GET".to_owned()],
        function: label(function),
        qualifier: Qualifier::Latest,
        filters: vec![RouteFilter { filter: "rate-limit".to_owned(), parameters }],
    };
    let name = RouteName::new(label("default"), label(name));
    propose(Command::SetRoute { name, spec, needs_idempotence: false, expected: None })
}
