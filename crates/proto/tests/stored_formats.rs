//! Formats on disk: records read back, files of old versions stay readable, and decoding never panics.

use std::{assert_matches, collections::BTreeMap, path::PathBuf, time::Duration};

use onrush_catalog::{
    ActiveKeys, Catalog, Command, Committed, ExpectedAnnotations, Grant, Outcome, Proposal, SecretRecord,
};
use onrush_proto::{
    FormatError,
    catalog::{FORMAT, decode_catalog, decode_stored, encode_catalog, encode_stored},
    internal, released,
};
use onrush_types::{
    AliasTarget, Annotations, ArtifactRef, AsyncPolicy, ClusterId, ClusterVersion, Code, CodedError, Digest,
    EncryptedValue, FunctionName, FunctionSpec, KeyId, Label, Limits, NodeId, ProcessSpec, Qualifier, ReleaseNumber,
    RequestId, Revision, Roles, RouteFilter, RouteName, RouteSpec, RuntimeKind, SecretName, TriggerSpec, VersionNumber,
    WeightedVersion,
};
use proptest::prelude::*;
use uuid::Uuid;

fn label(text: &str) -> Label {
    text.parse().expect("a label")
}

fn spec(seed: u8) -> FunctionSpec {
    FunctionSpec {
        runtime: RuntimeKind::Process,
        artifact: ArtifactRef { digest: Digest([seed; 32]), size: 1 << 20 },
        limits: Limits {
            timeout: Duration::from_millis(1_500),
            memory: 64 << 20,
            concurrency: Some(64),
            reuse: 3,
            streaming: true,
        },
        environment: BTreeMap::from([("QUALITY".to_owned(), "80".to_owned()), ("EMPTY".to_owned(), String::new())]),
        secrets: vec!["s3-key".to_owned()],
        egress: vec!["https://images.example.com".to_owned()],
        stores: Vec::new(),
        calls: Vec::new(),
        workflows: Vec::new(),
        channels: Vec::new(),
        databases: Vec::new(),
        warm_up: Vec::new(),
        fetch_cache: false,
        pictures: None,
        engine: onrush_types::ScriptEngine::Snapshot,
        assets: None,
        asset_parts: Vec::new(),
        code_parts: Vec::new(),
        idempotent: true,
        process: ProcessSpec::default(),
        async_policy: AsyncPolicy::default(),
        annotations: Annotations::new(),
    }
}

/// One of each command of format 1, in an order that the catalog accepts. The golden files contain these proposals.
fn proposals_1() -> Vec<Proposal> {
    let thumbnail = FunctionName::new(label("shop"), label("thumbnail"));
    let plain = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest([7; 32]), size: 1 });
    let worker = Roles { worker: true, ..Roles::NONE };
    let peer = "10.0.0.1:7071".to_owned();
    let commands = [
        Command::FormCluster {
            cluster: ClusterId(Uuid::from_u128(0xc1)),
            voters: 3,
            name: label("one"),
            peer: peer.clone(),
            roles: Roles::default(),
        },
        Command::AllocateNode { name: label("two"), peer: peer.clone(), roles: worker, token: None },
        Command::AllocateNode { name: label("three"), peer, roles: worker, token: None },
        Command::UpdateNode { node: NodeId(2), peer: "[::1]:7071".to_owned(), roles: Roles::default() },
        Command::SetCordoned { node: NodeId(2), cordoned: true },
        Command::RemoveNode { node: NodeId(3) },
        Command::SetVoters { wanted: 5 },
        Command::PutFunction { name: thumbnail.clone(), spec: spec(1), expected: Some(Revision(0)) },
        Command::PutFunction { name: thumbnail, spec: spec(2), expected: None },
        Command::PutFunction { name: FunctionName::new(label("default"), label("old")), spec: plain, expected: None },
        Command::RemoveFunction { name: FunctionName::new(label("default"), label("old")), with_routes: false },
        Command::RemoveFunction { name: FunctionName::new(label("default"), label("missing")), with_routes: false },
    ];
    numbered(1, commands.into())
}

/// The same, and the commands that format 2 added.
fn proposals_2() -> Vec<Proposal> {
    let route = |name: &str| RouteName::new(label("shop"), label(name));
    let thumb = RouteSpec {
        host: Some("*.example.com".to_owned()),
        path: "/thumb/{size}/{*rest}".to_owned(),
        methods: vec!["GET".to_owned(), "POST".to_owned()],
        function: label("thumbnail"),
        qualifier: Qualifier::Version(VersionNumber(2)),
        filters: serde_json::from_value(serde_json::json!([
            { "use": "rate-limit", "rate": "100/s", "burst": 7, "share": 0.25, "per": ["ip", null] },
            { "use": "coalesce" },
        ]))
        .expect("filters"),
    };
    let plain = RouteSpec {
        host: None,
        path: "/".to_owned(),
        methods: vec![],
        function: label("thumbnail"),
        qualifier: Qualifier::Latest,
        filters: vec![],
    };
    let set = |name: &str, spec: &RouteSpec, needs_idempotence, expected| Command::SetRoute {
        name: route(name),
        spec: spec.clone(),
        needs_idempotence,
        expected,
    };
    let old = FunctionName::new(label("default"), label("old"));
    let commands = vec![
        set("thumb", &thumb, true, Some(Revision(0))),
        set("plain", &plain, false, None),
        set("plain", &plain, false, None),
        set("gone", &RouteSpec { path: "/gone".to_owned(), ..plain.clone() }, false, None),
        Command::RemoveRoute { name: route("gone") },
        Command::RemoveFunction { name: old, with_routes: true },
    ];
    [proposals_1(), numbered(100, commands)].concat()
}

/// The same, and the commands that format 3 added.
fn proposals_3() -> Vec<Proposal> {
    let name = || FunctionName::new(label("shop"), label("thumbnail"));
    let pair = |name: &str, value: &str| Annotations::from([(name.to_owned(), value.to_owned())]);
    let alias = |alias: &str, target: &str, annotations, expected| Command::SetAlias {
        name: name(),
        alias: label(alias),
        target: target.parse().expect("a valid target"),
        annotations,
        expected,
    };
    let annotated = FunctionSpec { annotations: pair("lambda.Handler", "main"), ..spec(3) };
    let changes = [("team".to_owned(), Some("images".to_owned())), ("old".to_owned(), None)];
    let other = || FunctionName::new(label("shop"), label("other"));
    let commands = vec![
        Command::PutFunction { name: name(), spec: annotated, expected: None },
        Command::Publish { name: name(), annotations: pair("note", "first"), expected: None },
        Command::Publish { name: name(), annotations: Annotations::new(), expected: Some(Revision(0)) },
        alias("live", "1", None, Some(Revision(0))),
        alias("live", "3=90,1=10", Some(pair("note", "careful")), None),
        alias("newest", "latest", None, None),
        alias("gone", "2", None, None),
        Command::RemoveAlias { name: name(), alias: label("gone") },
        Command::RemoveRelease { name: name(), release: ReleaseNumber(3) },
        Command::SetCap { name: name(), cap: Some(0) },
        Command::Annotate { name: name(), changes: changes.into(), expected: None },
        Command::PutFunction { name: other(), spec: spec(4), expected: None },
        Command::Publish { name: other(), annotations: Annotations::new(), expected: None },
        Command::RemoveFunction { name: other(), with_routes: false },
    ];
    [proposals_2(), numbered(200, commands)].concat()
}

/// The same, and the commands that format 4 added.
fn proposals_4() -> Vec<Proposal> {
    let add = |name: &str, seed, grant| Command::AddToken {
        name: label(name),
        hash: Digest([seed; 32]),
        grant,
        life_ms: 1_000,
        rate: None,
    };
    let rules = ["shop:invoke+logs", "*:read"].map(|rule| rule.parse().expect("a rule"));
    let commands = vec![
        add("ci", 1, Grant::Access(rules.into())),
        add("nodes", 2, Grant::Join(2)),
        add("gone", 3, Grant::Join(1)),
        Command::RemoveToken { name: label("gone") },
        Command::AllocateNode {
            name: label("four"),
            peer: "10.0.0.4:7071".to_owned(),
            roles: Roles::default(),
            token: Some(label("nodes")),
        },
    ];
    [proposals_3(), numbered(300, commands)].concat()
}

/// The same, and the commands that format 5 added.
fn proposals_5() -> Vec<Proposal> {
    let name = |name: &str| SecretName::new(label("shop"), label(name));
    let value = |key, seed| EncryptedValue { key: KeyId(key), bytes: vec![seed; 50].into() };
    let set = |secret: &str, key, seed| Command::SetSecret { name: name(secret), value: value(key, seed) };
    let changed = apply(&proposals_4()).revision.next();
    let commands = vec![
        set("database", 1, 1),
        set("gone", 1, 2),
        Command::RemoveSecret { name: name("gone") },
        Command::AnnounceKey { current: KeyId(1), next: KeyId(u64::MAX) },
        Command::ActivateKey { key: KeyId(u64::MAX) },
        Command::ReencryptSecret { name: name("database"), changed, value: value(u64::MAX, 3) },
        Command::RetireKey { key: KeyId(1) },
        Command::AnnounceKey { current: KeyId(u64::MAX), next: KeyId(3) },
    ];
    [proposals_4(), numbered(400, commands)].concat()
}

/// The same, and the commands that format 6 added.
fn proposals_6() -> Vec<Proposal> {
    let set = |level, held| Command::SetLevel { level: ClusterVersion(level), held };
    [proposals_5(), numbered(500, vec![set(6, false), set(6, true), set(5, false)])].concat()
}

/// The same, and the commands and fields that format 7 added.
fn proposals_7() -> Vec<Proposal> {
    let form = |group, founder| Command::FormGroup { group, founder: NodeId(founder) };
    let confirm = |group, founder| Command::ConfirmGroup { group, founder: NodeId(founder) };
    let stores = vec!["sessions".to_owned(), "thumbnails".to_owned()];
    let commands = vec![
        Command::SetLevel { level: ClusterVersion(7), held: false },
        form(1, 1),
        confirm(1, 1),
        form(2, 4),
        form(64, 1),
        confirm(3, 1),
        Command::PutFunction {
            name: FunctionName::new(label("shop"), label("thumbnail")),
            spec: FunctionSpec { stores, ..spec(5) },
            expected: None,
        },
        Command::Annotate {
            name: FunctionName::new(label("shop"), label("thumbnail")),
            changes: BTreeMap::from([("team".to_owned(), Some("video".to_owned()))]),
            expected: Some(ExpectedAnnotations {
                prefix: "te".to_owned(),
                values: Annotations::from([("team".to_owned(), "images".to_owned())]),
            }),
        },
        Command::SetTriggers { name: FunctionName::new(label("shop"), label("thumbnail")), triggers: triggers() },
    ];
    [proposals_6(), numbered(600, commands)].concat()
}

/// The same, and the commands and fields that format 9 added.
fn proposals_9() -> Vec<Proposal> {
    let join = |name: &str, roles: &str| Command::AllocateNode {
        name: label(name),
        peer: "10.0.0.9:7071".to_owned(),
        roles: roles.parse().expect("roles"),
        token: None,
    };
    let grant = Grant::JoinEphemeral(5);
    let mut content = onrush_catalog::ReleaseContent::default();
    content.functions.insert(label("seats"), FunctionSpec { databases: vec!["db".to_owned()], ..spec(9) });
    let database = onrush_types::DatabaseSpec { secret: label("database"), connections: 7 };
    content.bindings.databases.insert(label("db"), database);
    let release = onrush_catalog::ReleasePlan {
        namespace: label("shop"),
        app: Some(label("tickets")),
        content,
        origin: Default::default(),
        prune: false,
        may_use_any_host: false,
        expected: 0,
    };
    let commands = vec![
        Command::SetLevel { level: ClusterVersion(9), held: false },
        join("disk", "storage"),
        join("stopped", "worker,ephemeral"),
        join("removed", "worker,ephemeral"),
        Command::SetZone { node: NodeId(5), zone: Some("rack 1".to_owned()) },
        Command::ExpireNode { node: NodeId(6) },
        Command::RemoveNode { node: NodeId(7) },
        Command::AddToken { name: label("burst"), hash: Digest([9; 32]), grant, life_ms: 1_000, rate: None },
        Command::ApplyRelease(Box::new(release)),
    ];
    [proposals_7(), numbered(900, commands)].concat()
}

/// The same, and the changes whose rules depend on cluster version 10, once before the rise to it and once after.
fn proposals_10() -> Vec<Proposal> {
    let function = FunctionName::new(label("shop"), label("thumbnail"));
    let changes = |stream: &str, routes: &[&str], releases: u64| {
        let trigger = serde_json::from_value(serde_json::json!({ "nats": { "stream": stream } })).expect("a trigger");
        vec![
            Command::SetTriggers { name: function.clone(), triggers: [(label("orders"), trigger)].into() },
            release_with_routes(routes, releases),
            release_with_routes(&routes[..1], releases + 1),
        ]
    };
    let mut spec = spec(10);
    spec.process.scratch = Some(vec!["cache".to_owned()]);
    spec.process.before_release = Some("migrate".to_owned());
    let rise = vec![
        Command::SetLevel { level: ClusterVersion(10), held: false },
        Command::GrantStream { stream: "REFUNDS".to_owned(), namespace: label("blog"), is_granted: true },
        Command::PutFunction { name: function.clone(), spec, expected: None },
    ];
    let commands = [changes("ORDERS", &["a", "b"], 0), rise, changes("REFUNDS", &["c", "d"], 2)].concat();
    [proposals_9(), numbered(1_000, commands)].concat()
}

/// A release of a site with a guarded route for each name.
fn release_with_routes(names: &[&str], expected: u64) -> Command {
    let mut content = onrush_catalog::ReleaseContent::default();
    let assets = Some(ArtifactRef { digest: Digest([10; 32]), size: 1 });
    content.functions.insert(label("site"), FunctionSpec { assets, ..spec(10) });
    for name in names {
        let filters = [serde_json::json!({ "use": "ip-allow", "allow": ["192.0.2.0/24"] })];
        let route = serde_json::json!({ "path": format!("/{name}"), "function": "site", "filters": filters });
        let spec = serde_json::from_value(route).expect("a route");
        content.bindings.routes.insert(label(name), onrush_catalog::ReleaseRoute { spec, needs_idempotence: false });
    }
    Command::ApplyRelease(Box::new(onrush_catalog::ReleasePlan {
        namespace: label("shop"),
        app: Some(label("site")),
        content,
        origin: Default::default(),
        prune: false,
        may_use_any_host: true,
        expected,
    }))
}

fn triggers() -> BTreeMap<Label, TriggerSpec> {
    let documents = [
        ("nightly", serde_json::json!({ "schedule": { "cron": "0 7 * * *", "timezone": "Europe/Berlin" } })),
        ("pushed", serde_json::json!({ "webhook": { "secret": "s3-key", "format": "github" }, "path": "/a" })),
    ];
    documents.into_iter().map(|(name, one)| (label(name), serde_json::from_value(one).expect("a trigger"))).collect()
}

fn numbered(first: u128, commands: Vec<Command>) -> Vec<Proposal> {
    let request = |n: u128| RequestId(Uuid::from_u128(n));
    (first..)
        .zip(commands)
        .map(|(n, command)| Proposal { request: request(n), at_ms: 1_700_000_000_000, command })
        .collect()
}

/// Applies proposals to a new catalog. It has the secret `s3-key` from the start, because functions name it, and before
/// format 5 the catalog did not check that secrets exist.
fn apply(proposals: &[Proposal]) -> Catalog {
    let mut catalog = Catalog::default();
    let name = SecretName::new(label("shop"), label("s3-key"));
    let secret = SecretRecord { name: name.clone(), changed: Revision(0), changed_ms: 0, value: None };
    catalog.secrets.insert(name, secret.into());
    for proposal in proposals {
        catalog.apply(proposal);
    }
    catalog
}

/// The same for builds before format 5, whose catalogs have no secrets.
fn apply_without_secrets(proposals: &[Proposal]) -> Catalog {
    Catalog { secrets: Default::default(), ..apply(proposals) }
}

/// A catalog with records of every kind.
fn full_catalog() -> Catalog {
    let catalog = apply(&proposals_7());
    assert_eq!((catalog.routes.len(), catalog.groups.len()), (2, 2));
    let function = &catalog.functions[&FunctionName::new(label("shop"), label("thumbnail"))];
    assert_eq!((function.releases.len(), function.aliases.len(), function.cap), (2, 2, Some(0)));
    assert_eq!((function.latest.spec.stores.len(), function.triggers.len()), (2, 2));
    assert_eq!((catalog.tokens.len(), catalog.secrets.len()), (2, 2));
    assert_eq!(catalog.keys, ActiveKeys { current: Some(KeyId(u64::MAX)), next: Some(KeyId(3)), last: None });
    assert_eq!(catalog.level(), ClusterVersion(7));
    catalog
}

fn batch(proposals: &[Proposal]) -> released::Batch {
    released::Batch { proposals: proposals.iter().map(Into::into).collect() }
}

fn read_batch(bytes: &[u8]) -> Result<Vec<Proposal>, FormatError> {
    decode_stored::<released::Batch>("Batch", bytes)?.proposals.into_iter().map(TryInto::try_into).collect()
}

fn golden(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name)
}

#[test]
fn files_of_format_1_are_read() {
    let read = |name: &str| std::fs::read(golden(name)).unwrap();
    assert_eq!(read_batch(&read("format-1/proposals.bin")).unwrap(), proposals_1());
    assert_eq!(decode_catalog(&read("format-1/catalog.bin")).unwrap(), apply_without_secrets(&proposals_1()));
}

#[test]
fn files_of_format_2_are_read() {
    let read = |name: &str| std::fs::read(golden(name)).unwrap();
    assert_eq!(read_batch(&read("format-2/proposals.bin")).unwrap(), proposals_2());
    assert_eq!(decode_catalog(&read("format-2/catalog.bin")).unwrap(), apply_without_secrets(&proposals_2()));
}

#[test]
fn files_of_format_3_are_read() {
    let read = |name: &str| std::fs::read(golden(name)).unwrap();
    assert_eq!(read_batch(&read("format-3/proposals.bin")).unwrap(), proposals_3());
    assert_eq!(decode_catalog(&read("format-3/catalog.bin")).unwrap(), apply_without_secrets(&proposals_3()));
}

#[test]
fn files_of_format_4_are_read() {
    let read = |name: &str| std::fs::read(golden(name)).unwrap();
    assert_eq!(read_batch(&read("format-4/proposals.bin")).unwrap(), proposals_4());
    assert_eq!(decode_catalog(&read("format-4/catalog.bin")).unwrap(), apply_without_secrets(&proposals_4()));
}

#[test]
fn files_of_format_5_are_read() {
    let read = |name: &str| std::fs::read(golden(name)).unwrap();
    assert_eq!(read_batch(&read("format-5/proposals.bin")).unwrap(), proposals_5());
    assert_eq!(decode_catalog(&read("format-5/catalog.bin")).unwrap(), apply(&proposals_5()));
}

#[test]
fn files_of_format_6_are_read() {
    let read = |name: &str| std::fs::read(golden(name)).unwrap();
    assert_eq!(read_batch(&read("format-6/proposals.bin")).unwrap(), proposals_6());
    assert_eq!(decode_catalog(&read("format-6/catalog.bin")).unwrap(), apply(&proposals_6()));
}

#[test]
fn files_of_format_7_are_read() {
    let read = |name: &str| std::fs::read(golden(name)).unwrap();
    assert_eq!(read_batch(&read("format-7/proposals.bin")).unwrap(), proposals_7());
    assert_eq!(decode_catalog(&read("format-7/catalog.bin")).unwrap(), full_catalog());
    assert_eq!(encode_catalog(&full_catalog()), read("format-7/catalog.bin"));
}

#[test]
fn files_of_format_9_are_read() {
    let read = |name: &str| std::fs::read(golden(name)).unwrap();
    let catalog = decode_catalog(&read("format-9/catalog.bin")).unwrap();
    assert_eq!(read_batch(&read("format-9/proposals.bin")).unwrap(), proposals_9());
    assert_eq!(catalog, apply(&proposals_9()));
    assert_eq!((catalog.dismissed.len(), catalog.nodes[&NodeId(5)].zone.as_deref()), (1, Some("rack 1")));
    assert_eq!(catalog.databases.values().map(|spec| spec.connections).collect::<Vec<_>>(), [7]);
}

/// Release 0.3.0 has written these files. A replica that replays the log must get the same catalog as those of 0.3.0.
#[test]
fn a_log_from_cluster_version_9_on_gives_the_catalog_of_the_previous_release() {
    let read = |name: &str| std::fs::read(golden(name)).unwrap();
    assert_eq!(read_batch(&read("format-10/proposals.bin")).unwrap(), proposals_10());
    let mut catalog = apply(&proposals_10());
    assert_eq!(decode_catalog(&read("format-10/catalog.bin")).unwrap(), catalog);
    assert_eq!(encode_catalog(&catalog), read("format-10/catalog.bin"), "the previous release must read it");
    assert_eq!(Vec::from_iter(catalog.streams.keys()), ["ORDERS", "REFUNDS"]);
    assert!(!catalog.functions[&FunctionName::new(label("shop"), label("site"))].withheld_files.is_empty());

    let before = catalog.clone();
    let rise = Command::SetLevel { level: ClusterVersion::NEWEST, held: false };
    catalog.apply(&numbered(1_100, vec![rise])[0]).accepted().unwrap();
    assert_eq!((catalog.nodes, catalog.functions, catalog.routes), (before.nodes, before.functions, before.routes));
}

/// Run it by hand, once for each new format: `cargo test -p onrush-proto --test stored_formats -- --ignored`.
#[test]
#[ignore = "writes the golden files of the current format"]
fn write_golden_files() {
    let dir = golden(&format!("format-{FORMAT}"));
    std::fs::create_dir_all(&dir).unwrap();
    std::fs::write(dir.join("proposals.bin"), encode_stored(ClusterVersion::NEWEST, &batch(&proposals_10()))).unwrap();
    std::fs::write(dir.join("catalog.bin"), encode_catalog(&apply(&proposals_10()))).unwrap();
}

#[test]
fn newer_and_invalid_formats_are_refused() {
    let mut bytes = encode_catalog(&full_catalog());
    bytes[0] = FORMAT + 1;
    let newer = FormatError::Newer { what: "CatalogSnapshot", found: u32::from(FORMAT) + 1, known: u32::from(FORMAT) };
    assert_eq!(decode_catalog(&bytes), Err(newer));
    bytes[0] = 0;
    assert_matches!(decode_catalog(&bytes), Err(FormatError::Malformed { .. }));
    assert_matches!(decode_catalog(&[]), Err(FormatError::Malformed { .. }));
}

#[test]
fn errors_name_the_invalid_field() {
    let name = || Some(internal::FunctionName { namespace: "default".into(), name: "a".into() });
    let refusal = internal::Refusal { code: "no_such_code".into(), why: String::new() };
    assert_eq!(CodedError::try_from(refusal), Err(FormatError::Field { what: "Refusal", field: "code" }));
    let artifact = internal::ArtifactRef { digest: vec![1; 31].into(), size: 1 };
    assert_eq!(ArtifactRef::try_from(artifact), Err(FormatError::Field { what: "ArtifactRef", field: "digest" }));
    let mut wire = internal::FunctionSpec::from(&spec(1));
    wire.runtime = "coal".into();
    assert_eq!(FunctionSpec::try_from(wire), Err(FormatError::Field { what: "FunctionSpec", field: "runtime" }));
    let bad = internal::FunctionName { namespace: "Default".into(), name: "a".into() };
    assert_eq!(FunctionName::try_from(bad), Err(FormatError::Field { what: "FunctionName", field: "namespace" }));
    let mut wire = internal::Proposal::from(&proposals_7()[0]);
    wire.command = None;
    assert_eq!(Proposal::try_from(wire), Err(FormatError::Field { what: "Proposal", field: "command" }));
    let mut wire = internal::Proposal::from(&proposals_7()[0]);
    wire.request = vec![0; 15].into();
    assert_eq!(Proposal::try_from(wire), Err(FormatError::Field { what: "Proposal", field: "request" }));

    let version = |number| internal::VersionRow { number, revision: 1, created_ms: 1, spec: Some((&spec(1)).into()) };
    for versions in [vec![], vec![version(2), version(1)], vec![version(1), version(1)]] {
        let row = internal::FunctionRow { name: name(), changed: 1, versions, ..Default::default() };
        let snapshot = internal::CatalogSnapshot { functions: vec![row], ..Default::default() };
        assert_eq!(Catalog::try_from(snapshot), Err(FormatError::Field { what: "FunctionRow", field: "versions" }));
    }
    let filter = internal::RouteFilter { filter: "cache".into(), parameters: "[]".into() };
    assert_eq!(RouteFilter::try_from(filter), Err(FormatError::Field { what: "RouteFilter", field: "parameters" }));
    let route = full_catalog().routes.values().next().map(|route| internal::RouteRow::from(&**route)).unwrap();
    let mut invalid = route.clone();
    invalid.spec.as_mut().unwrap().function = "No_Name".into();
    let snapshot = internal::CatalogSnapshot { routes: vec![invalid], ..Default::default() };
    assert_eq!(Catalog::try_from(snapshot), Err(FormatError::Field { what: "RouteSpec", field: "function" }));
    let snapshot = internal::CatalogSnapshot { routes: vec![route.clone(), route], ..Default::default() };
    assert_eq!(Catalog::try_from(snapshot), Err(FormatError::Field { what: "CatalogSnapshot", field: "routes" }));
    let retired = internal::RetiredRow { name: name(), version: 1, release: 0 };
    let snapshot = internal::CatalogSnapshot { retired: vec![retired.clone(), retired], ..Default::default() };
    assert_eq!(Catalog::try_from(snapshot), Err(FormatError::Field { what: "CatalogSnapshot", field: "retired" }));
    let group = internal::GroupRow { group: 1, founder: 1, formed: true };
    let snapshot = internal::CatalogSnapshot { groups: vec![group, group], ..Default::default() };
    assert_eq!(Catalog::try_from(snapshot), Err(FormatError::Field { what: "CatalogSnapshot", field: "groups" }));
}

fn labels() -> impl Strategy<Value = Label> {
    "[a-z0-9]([a-z0-9-]{0,8}[a-z0-9])?".prop_map(|text| label(&text))
}

fn names() -> impl Strategy<Value = FunctionName> {
    (labels(), labels()).prop_map(|(namespace, name)| FunctionName::new(namespace, name))
}

fn roles() -> impl Strategy<Value = Roles> {
    use onrush_types::StorageRole::{Configured, Declined, Inherited, Unset};
    (any::<[bool; 4]>(), prop::sample::select(vec![Unset, Configured, Inherited, Declined])).prop_map(
        |([gateway, worker, control, ephemeral], storage)| Roles { gateway, worker, control, storage, ephemeral },
    )
}

fn limits() -> impl Strategy<Value = Limits> {
    (0..u64::from(u32::MAX), any::<u64>(), prop::option::of(1..u32::MAX), any::<u32>(), any::<bool>()).prop_map(
        |(timeout, memory, concurrency, reuse, streaming)| Limits {
            timeout: Duration::from_millis(timeout),
            memory,
            concurrency,
            reuse,
            streaming,
        },
    )
}

fn programs() -> impl Strategy<Value = ProcessSpec> {
    let process = (any::<bool>(), prop::option::of(1..u32::MAX), any::<u32>(), any::<bool>());
    (process, any::<[bool; 3]>()).prop_map(|((http, calls, warm, freeze), [has_texts, has_image, is_cookie])| {
        let text = |text: &str| has_texts.then(|| text.to_owned());
        let blob = |byte: u8| ArtifactRef { digest: Digest([byte; 32]), size: byte.into() };
        let image = onrush_types::ImageRef { reference: "a:1".into(), config: blob(1), layers: vec![blob(3), blob(2)] };
        let affinity = if is_cookie { onrush_types::Affinity::Cookie } else { onrush_types::Affinity::Header };
        ProcessSpec {
            http,
            calls,
            warm,
            freeze,
            command: text("serve"),
            handler: text("app.handler"),
            ready: text("/up"),
            affinity: text("session").map(affinity),
            port: has_image.then_some(80),
            user: text("root"),
            start_timeout: has_texts.then_some(Duration::from_secs(90)),
            stop_timeout: has_image.then_some(Duration::ZERO),
            init: freeze,
            container: is_cookie,
            scratch: freeze.then(|| text(".cache").into_iter().collect()),
            read_only_image: has_image && freeze,
            before_release: text("migrate"),
            managed: text("python3.12").and_then(|name| name.parse().ok()),
            image: has_image.then(|| Box::new(image)),
            dependencies: has_image.then(|| blob(4)),
        }
    })
}

fn specs() -> impl Strategy<Value = FunctionSpec> {
    let artifact = any::<([u8; 32], u64)>().prop_map(|(digest, size)| ArtifactRef { digest: Digest(digest), size });
    let texts = || prop::collection::vec(".{0,12}", 0..3);
    let pairs = || prop::collection::btree_map(".{1,8}", ".{0,8}", 0..3);
    let names = (texts(), texts(), texts());
    (any::<bool>(), artifact, limits(), (pairs(), pairs()), names, any::<bool>(), programs()).prop_map(
        |(wasm, artifact, limits, (environment, annotations), names, idempotent, process)| FunctionSpec {
            runtime: if wasm { RuntimeKind::Wasm } else { RuntimeKind::Process },
            artifact,
            limits,
            environment,
            calls: names.0.clone(),
            workflows: names.1.clone(),
            channels: names.2.clone(),
            databases: names.1.clone(),
            warm_up: names.0.clone(),
            fetch_cache: idempotent,
            engine: if idempotent { onrush_types::ScriptEngine::V8 } else { onrush_types::ScriptEngine::Snapshot },
            pictures: wasm.then(|| onrush_types::Pictures {
                widths: vec![320],
                qualities: vec![75],
                remote: names.0.clone(),
                fonts: names.1.clone(),
                language: names.0.first().cloned(),
            }),
            assets: idempotent.then_some(artifact),
            asset_parts: vec![artifact; names.0.len()],
            code_parts: vec![artifact; names.1.len()],
            secrets: names.0,
            egress: names.1,
            stores: names.2,
            idempotent,
            process,
            async_policy: AsyncPolicy {
                retries: Some(3),
                queue: onrush_types::QueueLimits {
                    rate: "7/1m 30s".parse().ok().filter(|_| idempotent),
                    concurrency: None,
                    per_key: onrush_types::FlowLimits { rate: None, concurrency: wasm.then_some(2) },
                },
                ..AsyncPolicy::default()
            },
            annotations,
        },
    )
}

fn alias_targets() -> impl Strategy<Value = AliasTarget> {
    let share =
        any::<(u64, u32)>().prop_map(|(version, weight)| WeightedVersion { version: VersionNumber(version), weight });
    prop_oneof![Just(AliasTarget::Latest), prop::collection::vec(share, 1..4).prop_map(AliasTarget::Versions)]
}

fn changes() -> impl Strategy<Value = Command> {
    let pairs = || prop::collection::btree_map(".{1,8}", ".{0,8}", 0..3);
    let revision = || prop::option::of(any::<u64>().prop_map(Revision));
    prop_oneof![
        (names(), pairs(), revision()).prop_map(|(name, annotations, expected)| Command::Publish {
            name,
            annotations,
            expected
        }),
        (names(), any::<u64>())
            .prop_map(|(name, number)| Command::RemoveRelease { name, release: ReleaseNumber(number) }),
        (names(), labels(), alias_targets(), prop::option::of(pairs()), revision()).prop_map(
            |(name, alias, target, annotations, expected)| Command::SetAlias {
                name,
                alias,
                target,
                annotations,
                expected
            }
        ),
        (names(), labels()).prop_map(|(name, alias)| Command::RemoveAlias { name, alias }),
        (labels(), any::<([u8; 32], u64, Option<u32>, Option<u16>)>()).prop_map(
            |(name, (hash, life_ms, join, rate))| {
                let all = || Grant::Access(vec!["*:admin".parse().expect("a rule")]);
                let rate = rate.map(|rate| format!("{}/9s", u32::from(rate) + 1).parse().expect("a rate"));
                Command::AddToken { name, hash: Digest(hash), grant: join.map_or_else(all, Grant::Join), life_ms, rate }
            }
        ),
        labels().prop_map(|name| Command::RemoveToken { name }),
        secret_changes(),
        (names(), any::<Option<u32>>()).prop_map(|(name, cap)| Command::SetCap { name, cap }),
        (names(), prop::collection::btree_map(".{0,8}", prop::option::of(".{0,8}"), 0..3), expected_annotations())
            .prop_map(|(name, changes, expected)| Command::Annotate { name, changes, expected }),
    ]
}

fn expected_annotations() -> impl Strategy<Value = Option<ExpectedAnnotations>> {
    let read = (".{0,4}", prop::collection::btree_map(".{0,8}", ".{0,8}", 0..3));
    prop::option::of(read.prop_map(|(prefix, values)| ExpectedAnnotations { prefix, values }))
}

fn secret_changes() -> impl Strategy<Value = Command> {
    let name = || (labels(), labels()).prop_map(|(namespace, name)| SecretName::new(namespace, name));
    let key = || any::<u64>().prop_map(KeyId);
    let value = || {
        let bytes = prop::collection::vec(any::<u8>(), 0..60);
        (key(), bytes).prop_map(|(key, bytes)| EncryptedValue { key, bytes: bytes.into() })
    };
    prop_oneof![
        (name(), value()).prop_map(|(name, value)| Command::SetSecret { name, value }),
        name().prop_map(|name| Command::RemoveSecret { name }),
        (key(), key()).prop_map(|(current, next)| Command::AnnounceKey { current, next }),
        key().prop_map(|key| Command::ActivateKey { key }),
        (name(), any::<u64>(), value()).prop_map(|(name, changed, value)| Command::ReencryptSecret {
            name,
            changed: Revision(changed),
            value
        }),
        key().prop_map(|key| Command::RetireKey { key }),
    ]
}

fn commands() -> impl Strategy<Value = Command> {
    let node = || any::<u64>().prop_map(NodeId);
    let peer = || ".{0,20}";
    prop_oneof![
        (any::<u128>(), any::<u8>(), labels(), peer(), roles()).prop_map(|(cluster, voters, name, peer, roles)| {
            Command::FormCluster { cluster: ClusterId(Uuid::from_u128(cluster)), voters, name, peer, roles }
        }),
        (labels(), peer(), roles()).prop_map(|(name, peer, roles)| Command::AllocateNode {
            name,
            peer,
            roles,
            token: None
        }),
        (node(), peer(), roles()).prop_map(|(node, peer, roles)| Command::UpdateNode { node, peer, roles }),
        (node(), any::<bool>()).prop_map(|(node, cordoned)| Command::SetCordoned { node, cordoned }),
        node().prop_map(|node| Command::RemoveNode { node }),
        node().prop_map(|node| Command::ExpireNode { node }),
        (node(), prop::option::of(peer())).prop_map(|(node, zone)| Command::SetZone { node, zone }),
        any::<u8>().prop_map(|wanted| Command::SetVoters { wanted }),
        (0..=FORMAT, any::<bool>()).prop_map(|(level, held)| Command::SetLevel { level: ClusterVersion(level), held }),
        (any::<u64>(), node()).prop_map(|(group, founder)| Command::FormGroup { group, founder }),
        (any::<u64>(), node()).prop_map(|(group, founder)| Command::ConfirmGroup { group, founder }),
        (0..3_u64, any::<u64>()).prop_map(|(era, latest_ms)| Command::EndEra { era, latest_ms }),
        (names(), specs(), prop::option::of(any::<u64>().prop_map(Revision)))
            .prop_map(|(name, spec, expected)| Command::PutFunction { name, spec, expected }),
        (names(), any::<bool>()).prop_map(|(name, with_routes)| Command::RemoveFunction { name, with_routes }),
        (names(), routes(), any::<bool>(), prop::option::of(any::<u64>().prop_map(Revision))).prop_map(
            |(name, spec, needs_idempotence, expected)| Command::SetRoute {
                name: RouteName::new(name.namespace, name.name),
                spec,
                needs_idempotence,
                expected,
            }
        ),
        names().prop_map(|name| Command::RemoveRoute { name: RouteName::new(name.namespace, name.name) }),
        changes(),
    ]
}

fn routes() -> impl Strategy<Value = RouteSpec> {
    let text = || ".{0,12}";
    // Digits would be parsed as a version, and "latest" as the newest one.
    let alias = "[a-z]{1,5}".prop_map(|text| Qualifier::Alias(label(&text)));
    let qualifier =
        prop_oneof![Just(Qualifier::Latest), any::<u64>().prop_map(|n| Qualifier::Version(VersionNumber(n))), alias];
    let value = prop_oneof![
        Just(serde_json::Value::Null),
        any::<i64>().prop_map(Into::into),
        any::<bool>().prop_map(Into::into),
        text().prop_map(Into::into),
        prop::collection::vec(text(), 0..3).prop_map(Into::into),
    ];
    let parameters = prop::collection::btree_map(text(), value, 0..3);
    let filter = (text(), parameters)
        .prop_map(|(filter, parameters)| RouteFilter { filter, parameters: parameters.into_iter().collect() });
    let methods = prop::collection::vec(text(), 0..3);
    let filters = prop::collection::vec(filter, 0..3);
    (prop::option::of(text()), text(), methods, labels(), (qualifier, filters)).prop_map(
        |(host, path, methods, function, (qualifier, filters))| RouteSpec {
            host,
            path,
            methods,
            function,
            qualifier,
            filters,
        },
    )
}

fn outcomes() -> impl Strategy<Value = Outcome> {
    prop_oneof![
        Just(Outcome::Done),
        any::<u64>().prop_map(|node| Outcome::NodeAllocated(NodeId(node))),
        any::<(u64, bool)>()
            .prop_map(|(version, changed)| Outcome::FunctionPut { version: VersionNumber(version), changed }),
        any::<bool>().prop_map(|changed| Outcome::RoutePut { changed }),
        any::<bool>().prop_map(|changed| Outcome::AliasPut { changed }),
        any::<(u64, u64, bool)>().prop_map(|(release, version, changed)| {
            Outcome::Published { release: ReleaseNumber(release), version: VersionNumber(version), changed }
        }),
        (prop::sample::select(Code::ALL.to_vec()), ".{0,30}")
            .prop_map(|(code, why)| Outcome::Refused(CodedError { code, why })),
    ]
}

proptest! {
    #[test]
    fn proposals_read_back(request: u128, at_ms: u64, command in commands()) {
        let proposal = Proposal { request: RequestId(Uuid::from_u128(request)), at_ms, command };
        let bytes = encode_stored(ClusterVersion::NEWEST, &batch(std::slice::from_ref(&proposal)));
        prop_assert_eq!(read_batch(&bytes), Ok(vec![proposal]));
    }

    #[test]
    fn outcomes_read_back(revision: u64, outcome in outcomes()) {
        let committed = Committed::new(Revision(revision), outcome);
        let bytes = encode_stored(ClusterVersion::NEWEST, &internal::Committed::from(&committed));
        let back = decode_stored::<internal::Committed>("Committed", &bytes).and_then(Committed::try_from);
        prop_assert_eq!(back, Ok(committed));
    }

    #[test]
    fn catalogs_read_back(commands in prop::collection::vec(commands(), 0..12)) {
        let mut catalog = full_catalog();
        for (n, command) in (1_000..).zip(commands) {
            catalog.apply(&Proposal { request: RequestId(Uuid::from_u128(n)), at_ms: 1, command });
        }
        prop_assert_eq!(decode_catalog(&encode_catalog(&catalog)), Ok(catalog));
    }

    #[test]
    fn decoding_arbitrary_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        read_batch(&bytes).ok();
        decode_catalog(&bytes).ok();
        let with_format = [&[FORMAT], bytes.as_slice()].concat();
        read_batch(&with_format).ok();
        decode_catalog(&with_format).ok();
    }

    #[test]
    fn decoding_damaged_catalogs_does_not_panic(at: prop::sample::Index, to: u8, keep: prop::sample::Index) {
        let mut bytes = encode_catalog(&full_catalog());
        let index = at.index(bytes.len());
        bytes[index] = to;
        decode_catalog(&bytes).ok();
        bytes.truncate(keep.index(bytes.len()));
        decode_catalog(&bytes).ok();
    }
}
