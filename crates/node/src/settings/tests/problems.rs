//! Every problem is reported before the start, under the name that its source gives the setting.

use onrush_trust::{Fingerprint, Secret, TokenKind};

use super::*;

fn file(text: &str) -> RawSettings {
    RawSettings::from_toml("node.toml".to_owned(), text)
}

fn messages(raw: RawSettings) -> Vec<String> {
    raw.resolve().err().unwrap_or_default().iter().map(ToString::to_string).collect()
}

#[test]
fn problems_of_all_kinds_and_sources_are_reported_together() {
    let text = "name = 'Not A Label'\nzone = ''\nroles = 'king'\ngatway = ':1'\n\
                [tune.stores]\ntimeout = '20s'\nqueue = 'many'\n\
                [tune.api]\nmax_json = 1\nmax-call-body = '1 page'\n\
                [tune.objects]\nmax-object = '100GiB'\n";
    let variables = environment(&[("ONRUSH_ROLES", "queen"), ("ONRUSH_VOTERS", "many"), ("ONRUSH_LOG", "verbose")]);
    let flags = RawSettings { zone: Some("\n".into()), advertise_gateway: Some("8080".into()), ..valid() };
    let reported = messages(file(text).merge(variables).merge(flags));
    let expected = [
        "node.toml:1: name: ",
        "node.toml:4: gatway: unknown key `gatway`; did you mean `gateway`?",
        "node.toml:6: [tune.stores] timeout: must be below 10s",
        "node.toml:7: [tune.stores] queue: invalid type",
        "node.toml:9: [tune.api] max_json: unknown key `max_json`; did you mean `max-json`?",
        "node.toml:10: [tune.api] max-call-body: invalid value: string \"1 page\", expected a byte size",
        "node.toml: [tune.objects] collect-after: ",
        "ONRUSH_ROLES: ",
        "ONRUSH_VOTERS: ",
        "ONRUSH_LOG: ",
        "--zone: ",
        "--advertise-gateway: ",
    ];
    for beginning in expected {
        assert!(reported.iter().any(|message| message.starts_with(beginning)), "{beginning} in {reported:#?}");
    }
    assert_eq!(reported.len(), expected.len(), "{reported:#?}");
}

#[test]
fn a_value_that_cannot_be_read_is_not_reported_as_missing_too() {
    for text in
        ["data-dir = 7", "data-dir = '/data", "data-dir = '/data'\n[tune.objects.s3]\nbucket = 7\ncredentials = 'a'"]
    {
        assert_eq!(messages(file(text)).len(), 1, "{text}");
    }
    assert_eq!(messages(RawSettings::from_file("/missing/node.toml".as_ref())).len(), 1);
}

#[test]
fn each_component_names_its_own_key() {
    for line in [
        "consensus.membership-interval = '0s'",
        "consensus.queue = 9223372036854775807",
        "cluster.phi = 0.5",
        "cluster.phi = 0.5",
        "clock.max-peers = 1",
        "artifacts.max-pulls = 0",
        "objects.copies = 0",
        "stores.snapshot-every = 0",
        "stores.queue = 0",
        "calls.running = 0",
        "workflows.max-time = '48h'",
        "nats.servers = ['http://broker']",
        "nats.credentials = '/missing'",
        "nats.authorities = '/dev/null'",
        "wasm.egress.authorities = '/missing'",
        "wasm.function-share = 150",
        "gateway.server.tcp-keepalive = '0s'",
        "gateway.server.http2-stream-window-bytes = '3GiB'",
        "gateway.trusted-proxies = ['10.0.0.0/8', 'proxy']",
        "api.allowed-hosts = ['localhost:7070']",
        "api.allowed-origins = ['localhost']",
        "node.guest-niceness = 20",
        "wasm.async-yield = \"1us\"",
    ] {
        let (table, key) = line.split_once(" = ").unwrap().0.rsplit_once('.').unwrap();
        let reported = invalid_settings(file(&format!("[tune]\n{line}")).merge(valid()));
        assert_eq!(reported, [format!("node.toml:2: [tune.{table}] {key}")]);
    }
    let s3 = "[tune.objects.s3]\nbucket = 's3://a'\nendpoint = 'minio:9000'\ncredentials = '/missing'";
    assert_eq!(messages(file(s3).merge(valid())).len(), 3);
}

#[test]
fn settings_that_contradict_each_other_are_refused() {
    let one_port = RawSettings { gateway: Some(":9000".into()), api: Some("127.0.0.1:9000".into()), ..valid() };
    assert_eq!(invalid_settings(one_port), ["--api"]);
    assert_eq!(invalid_settings(RawSettings { tls_api: Some(true), ..valid() }), ["--tls-cert"]);
    let names = RawSettings { authority_names: Some(vec!["example.com".into()]), ..valid() };
    assert_eq!(invalid_settings(names), ["--authority-name"]);
}

#[test]
fn an_authority_is_constrained() {
    let scope = |text: &str| file(&format!("data-dir = '/data'\n{text}")).resolve().unwrap().authority_scope;
    let limited = AuthorityScope::Limited { peers: vec!["a:1".into()], domains: vec!["example.com".into()] };
    assert_eq!(scope("seeds = ['a:1']\nauthority-names = ['*.example.com']"), limited);
}

#[test]
fn files_of_keys_and_tokens_are_read_before_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("token");
    let raw = RawSettings {
        data_dir: Some(dir.path().join("data")),
        join_token: Some(format!("@{}", path.display())),
        ..RawSettings::default()
    };
    let missing = RawSettings { aws_keys: Some(path.clone()), ..raw.clone() };
    assert_eq!(invalid_settings(missing), ["--aws-keys", "--join-token"]);
    for deno in [path.clone(), dir.path().to_owned()] {
        let invalid = invalid_settings(RawSettings { deno: Some(deno), join_token: None, ..raw.clone() });
        assert!(invalid.len() == 1 && invalid[0].contains("deno"), "{invalid:?}");
    }

    let secret = Secret::random().unwrap();
    let token = Token { kind: TokenKind::Join, name: "a".parse().unwrap(), secret, authority: Fingerprint::of(b"a") };
    let text = format!("\u{feff}{} \r\n\r\n", token.to_text());
    for bytes in [text.as_bytes().to_vec(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(raw.clone().resolve().unwrap().join_token.as_ref(), Some(&token));
    }
    assert!(!dir.path().join("data").try_exists().unwrap());
}

/// Sizes whose keys do not end with `bytes`.
const OTHER_SIZES: [&str; 14] = [
    "body-min-rate",
    "compile-memory",
    "keep-resident",
    "keep-resident-total",
    "line",
    "log-line",
    "max-artifact",
    "max-call-body",
    "max-json",
    "memory-total",
    "reply-chunk",
    "reply-min-rate",
    "whole-reply",
    "body-limit",
];

fn find_sizes(path: &str, table: &toml::Table, sizes: &mut Vec<String>) {
    for (key, value) in table {
        if let Some(inner) = value.as_table() {
            find_sizes(&format!("{path}.{key}"), inner, sizes);
        } else if key.ends_with("bytes") || OTHER_SIZES.contains(&key.as_str()) {
            sizes.push(format!("{path}.{key}"));
        }
    }
}

#[test]
fn the_settings_of_the_gateway_read_back_and_an_invalid_network_is_named() {
    use onrush_gateway::{AccessLogFormat, Config};

    let mut config = Config::default();
    config.trusted_proxies.push("10.0.0.0/8".parse().unwrap());
    let text = toml::to_string(&config).unwrap();
    assert_eq!(toml::from_str::<Config>(&text).unwrap(), config);
    let error = toml::from_str::<Config>("trusted-proxies = [\"10.0.0.0/99\"]").unwrap_err();
    assert!(error.to_string().contains("10.0.0.0/99"));
    assert_eq!(toml::from_str::<Config>("access-log = \"json\"").unwrap().access_log, AccessLogFormat::Json);
}

#[test]
fn every_size_takes_a_unit_or_a_number_of_bytes() {
    let ComponentSettings { api, gateway, process, wasm, worker, .. } = ComponentSettings::default();
    let gateway = onrush_gateway::Config { body_limit: Some(1), ..gateway };
    let tables = [
        ("api", toml::Table::try_from(api)),
        ("gateway", toml::Table::try_from(gateway)),
        ("process", toml::Table::try_from(process)),
        ("wasm", toml::Table::try_from(wasm)),
        ("worker", toml::Table::try_from(worker)),
    ];
    let mut sizes = Vec::new();
    for (name, table) in tables {
        find_sizes(name, &table.unwrap(), &mut sizes);
    }
    assert!(sizes.len() > 30, "{sizes:?}");

    let read = |key: &str, value: &str| {
        let settings = file(&format!("tune.{key} = {value}")).merge(valid()).resolve();
        settings.ok().map(|settings| format!("{:?}", settings.tune))
    };
    sizes.retain(|key| read(key, "49152").is_none() || read(key, "'48KiB'") != read(key, "49152"));
    assert_eq!(sizes, Vec::<String>::new());
}
