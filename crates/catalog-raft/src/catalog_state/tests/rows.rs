use onrush_catalog::{Outcome, REQUESTS_REMEMBERED};
use onrush_raft::storage::Table;
use proptest::prelude::*;

use super::*;

#[test]
fn a_repeated_request_has_its_first_outcome() {
    let mut storage = open(&MemoryDisk::new());
    let repeated = put_function("a", 1);
    let first = storage.commit(1, vec![form_cluster(), repeated.clone()]);
    assert_eq!(first[0].outcome, Outcome::NodeAllocated(NodeId(1)));
    let second = storage.commit(1, vec![repeated, put_function("b", 1)]);
    assert_eq!(second[0], first[1]);
    assert_eq!(storage.view.borrow().functions.len(), 2);
}

/// The types of the rows that differ after a batch; `-` for deleted ones.
fn changed_rows(disk: &MemoryDisk, storage: &mut CatalogStorage, proposal: Proposal) -> String {
    let before = disk.rows(Table::State);
    storage.commit(1, vec![proposal]);
    let after = disk.rows(Table::State);
    let kind = |(key, _): &(Vec<u8>, Vec<u8>)| char::from(key[0]);
    let written = after.iter().filter(|row| !before.contains(row)).map(kind);
    let is_deleted = |row: &&(Vec<u8>, Vec<u8>)| !after.iter().any(|(key, _)| *key == row.0);
    written.chain(before.iter().filter(is_deleted).map(|_| '-')).collect()
}

#[test]
fn a_change_writes_only_its_own_rows() {
    let disk = MemoryDisk::new();
    let mut storage = open(&disk);
    let functions = (0..200).map(|number| put_function(&format!("f{number}"), 1));
    storage.commit(1, [form_cluster()].into_iter().chain(functions).collect());
    let mut changed = |proposal| changed_rows(&disk, &mut storage, proposal);
    assert_eq!(changed(put_function("f7", 2)), "afhq", "applied index, function, revision, request");
    assert_eq!(changed(set_route("r", "f7", "/r")), "ahqt", "applied index, revision, request, route");
    let remove = Command::RemoveFunction { name: function_name("f7"), with_routes: true };
    assert_eq!(changed(propose(remove)), "ahqr--", "the function's row and that of its route are deleted");
    let form_group = Command::FormGroup { group: 1, founder: NodeId(1) };
    assert_eq!(changed(propose(form_group)), "ahq", "applied index, revision and groups, request");
}

#[test]
fn rows_have_the_version_of_the_cluster_and_not_of_the_build() {
    let disk = MemoryDisk::new();
    let mut storage = open(&disk);
    let set_level = propose(Command::SetLevel { level: ClusterVersion::OLDEST, held: false });
    storage.commit(1, vec![form_cluster(), set_level, put_function("a", 1)]);
    let rows = disk.rows(Table::State).into_iter();
    let versions: Vec<_> = rows.filter(|(key, _)| key[0] == FUNCTION).map(|(_, row)| row[0]).collect();
    assert_eq!(versions, [ClusterVersion::OLDEST.0]);
}

#[test]
fn the_rows_of_dropped_requests_are_deleted() {
    let disk = MemoryDisk::new();
    let mut storage = open(&disk);
    storage.commit(1, vec![form_cluster()]);
    for _ in 0..3 {
        storage.commit(1, (0..REQUESTS_REMEMBERED / 2 + 7).map(|_| put_function("a", 1)).collect());
    }
    // A single entry with more requests than are remembered.
    storage.commit(1, (0..REQUESTS_REMEMBERED + 9).map(|_| put_function("b", 1)).collect());
    let catalog = storage.view.borrow().clone();
    assert_eq!(catalog.request_order.len(), REQUESTS_REMEMBERED);
    drop(storage);
    assert_eq!(*open(&disk).view.borrow(), catalog);
}

#[test]
fn claims_and_grants_of_streams_outlast_the_log_a_restart_and_a_snapshot() {
    let disk = MemoryDisk::new();
    let mut storage = open(&disk);
    let grant = |stream: &str, namespace, is_granted| Command::GrantStream {
        stream: stream.to_owned(),
        namespace: label(namespace),
        is_granted,
    };
    storage.commit(1, vec![form_cluster()]);
    for command in [
        Command::SetLevel { level: ClusterVersion::NEWEST, held: false },
        Command::ClaimNamespace { name: AppName { namespace: label("live"), name: label("shop") }, is_shared: true },
        grant("ORDERS", "live", true),
        grant("ORDERS", "staging", true),
        grant("MAIL", "live", true),
        grant("MAIL", "live", false),
    ] {
        let proposal = propose(command);
        assert_eq!(CatalogState::decode_command(CatalogState::encode_command(&proposal).into()).unwrap(), proposal);
        storage.commit(1, vec![proposal]);
    }

    let catalog = storage.view.borrow().clone();
    assert_eq!((catalog.apps.len(), catalog.streams.len(), catalog.streams["ORDERS"].len()), (1, 1, 2));
    assert_eq!(decode_catalog(&encode_catalog(&catalog)).unwrap(), *catalog);
    drop(storage);
    assert_eq!(*open(&disk).view.borrow(), catalog);
}

fn commands() -> impl Strategy<Value = Command> {
    let name = (0..6_u8).prop_map(|number| label(&format!("n{number}")));
    let peer = "[a-z]{1,5}:[0-9]{1,4}";
    prop_oneof![
        5 => ((0..4_u8), (0..9_u8)).prop_map(|(name, seed)| put_function(&format!("f{name}"), seed).command),
        2 => (0..4_u8).prop_map(|number| Command::RemoveFunction {
            name: function_name(&format!("f{number}")),
            with_routes: number % 2 == 0,
        }),
        5 => ((0..4_u8), (0..4_u8), (0..6_u8)).prop_map(|(name, function, path)| {
            set_route(&format!("r{name}"), &format!("f{function}"), &format!("/{path}")).command
        }),
        2 => (0..4_u8).prop_map(|number| Command::RemoveRoute {
            name: RouteName::new(label("default"), label(&format!("r{number}"))),
        }),
        2 => (name, peer).prop_map(|(name, peer)| {
            Command::AllocateNode { name, peer, roles: Roles::default(), token: None }
        }),
        1 => (0..9_u64, any::<bool>()).prop_map(|(id, cordoned)| Command::SetCordoned { node: NodeId(id), cordoned }),
        1 => (0..9_u64).prop_map(|id| Command::RemoveNode { node: NodeId(id) }),
        1 => (0..9_u8).prop_map(|wanted| Command::SetVoters { wanted }),
        1 => (1..4_u64, 1..4_u64).prop_map(|(group, id)| Command::FormGroup { group, founder: NodeId(id) }),
        1 => (1..4_u64, 1..4_u64).prop_map(|(group, id)| Command::ConfirmGroup { group, founder: NodeId(id) }),
    ]
}

proptest! {
    #[test]
    fn the_rows_contain_the_whole_catalog(batches in prop::collection::vec(prop::collection::vec(commands(), 0..6), 1..20)) {
        let disk = MemoryDisk::new();
        let mut storage = open(&disk);
        storage.commit(1, vec![form_cluster()]);
        for commands in batches {
            storage.commit(1, commands.into_iter().map(propose).collect());
            // Opened beside the first storage, as after a crash.
            let found = open(&disk);
            prop_assert_eq!(&*found.view.borrow(), &*storage.view.borrow());
            prop_assert_eq!(*found.applied.borrow(), *storage.applied.borrow());
        }
        let snapshot = storage.encode_snapshot();
        let restored_disk = MemoryDisk::new();
        restored_disk.put_snapshot(snapshot);
        drop(open(&restored_disk));
        // The first start has written the rows.
        let restored = open(&restored_disk);
        prop_assert_eq!(&*restored.view.borrow(), &*storage.view.borrow());
    }
}
