use super::{resolve::parse_address, *};

mod problems;

fn valid() -> RawSettings {
    RawSettings { data_dir: Some("/data".into()), insecure: Some(true), ..RawSettings::default() }
}

fn environment(variables: &[(&str, &str)]) -> RawSettings {
    RawSettings::from_variables(|wanted| {
        variables.iter().find(|(name, _)| *name == wanted).map(|(_, text)| text.into())
    })
}

fn invalid_settings(raw: RawSettings) -> Vec<String> {
    raw.resolve().unwrap_err().into_iter().map(|problem| problem.setting).collect()
}

#[test]
fn only_the_data_directory_is_required_and_a_node_is_private_by_default() {
    let settings = RawSettings { insecure: None, ..valid() }.resolve().unwrap();
    assert!(!settings.insecure);
    assert_eq!(settings.gateway.port(), 8080);
    assert_eq!(settings.voters, 3);
    let insecure_with_token = RawSettings { join_token: Some("t".into()), ..valid() };
    assert_eq!(invalid_settings(insecure_with_token), ["--join-token"]);
}

#[test]
fn all_problems_are_reported_at_once() {
    let raw = RawSettings {
        name: Some("Not A Label".into()),
        gateway: Some("nowhere".into()),
        voters: Some(2),
        roles: Some("king".into()),
        seeds: Some(vec!["noport".into()]),
        ..RawSettings::default()
    };
    let reported = invalid_settings(raw);
    for setting in ["--name", "--gateway", "--voters", "--roles", "--seed", "--data-dir"] {
        assert!(reported.contains(&setting.to_owned()), "{setting} is missing in {reported:?}");
    }
}

#[test]
fn flags_override_the_environment_and_that_overrides_the_file() {
    let file: RawSettings = toml::from_str("name = 'file'\nzone = 'file'\nvoters = 5").unwrap();
    let variables = [("ONRUSH_NAME", "env"), ("ONRUSH_ZONE", "env"), ("ONRUSH_SEEDS", "a:1, b:2")];
    let environment = environment(&variables);
    let flags = RawSettings { name: Some("flag".into()), ..valid() };
    let settings = file.merge(environment).merge(flags).resolve().unwrap();
    assert_eq!(settings.name.unwrap().as_str(), "flag");
    assert_eq!(settings.zone.as_deref(), Some("env"));
    assert_eq!(settings.voters, 5);
    assert_eq!(settings.seeds, ["a:1", "b:2"]);
}

#[test]
fn unknown_settings_in_a_file_are_refused_by_name() {
    let error = toml::from_str::<RawSettings>("gatway = ':8080'").unwrap_err().to_string();
    assert!(error.contains("gatway"), "{error}");
    let error = toml::from_str::<RawSettings>("[tune.worker]\nno-such-thing = 1").unwrap_err().to_string();
    assert!(error.contains("no-such-thing"), "{error}");
}

#[test]
fn the_identity_provider_is_checked() {
    let text = r#"
        data-dir = "/x"
        [access.oidc]
        issuer = "https://id.example.com"
        audience = "onrush"
        rules = [{ claim = "groups", value = "ops", allow = ["*:admin"] }]
    "#;
    let raw: RawSettings = toml::from_str(text).unwrap();
    assert!(raw.clone().resolve().unwrap().issuer.is_some());
    let insecure = RawSettings { insecure: Some(true), ..raw };
    assert_eq!(invalid_settings(insecure), ["[access] oidc"]);
    let plain_http: RawSettings = toml::from_str(&text.replace("https", "http")).unwrap();
    assert_eq!(invalid_settings(plain_http), ["[access.oidc] issuer"]);
    let unknown_permission = toml::from_str::<RawSettings>(&text.replace("*:admin", "king")).unwrap_err().to_string();
    assert!(unknown_permission.contains("king"), "{unknown_permission}");
}

#[test]
fn a_certificate_needs_its_key_and_readable_files() {
    let chain: RawSettings = toml::from_str("tls-cert = '/missing/fullchain.pem'").unwrap();
    let key = environment(&[("ONRUSH_TLS_KEY", "/missing/privkey.pem")]);
    assert_eq!(invalid_settings(valid().merge(chain.clone())), ["--tls-key"]);
    assert_eq!(invalid_settings(valid().merge(key.clone())), ["--tls-cert"]);
    let problems = valid().merge(chain).merge(key).resolve().unwrap_err();
    assert!(problems[0].why.starts_with("/missing/fullchain.pem: cannot be read"), "{problems:?}");
}

#[test]
fn listen_addresses_have_short_forms() {
    assert_eq!(parse_address(":7").unwrap(), "0.0.0.0:7".parse().unwrap());
    assert_eq!(parse_address("localhost:0").unwrap(), "127.0.0.1:0".parse().unwrap());
    assert!(parse_address("7071").is_err());
}

#[test]
fn a_seed_is_one_host_and_its_port() {
    let resolve = |seed: &str| RawSettings { seeds: Some(vec![seed.into()]), ..valid() }.resolve();
    for seed in ["node1:7071", "10.0.0.1:7071", "[fd00::1]:7071"] {
        assert!(resolve(seed).is_ok(), "{seed}");
    }
    for seed in ["http://node1:7071", "node1:7071 node2:7071", ":7071", "node1"] {
        assert!(resolve(seed).unwrap_err()[0].to_string().contains("expected HOST:PORT"), "{seed}");
    }
}

#[test]
fn an_advertised_host_has_no_port() {
    for host in ["node1", "10.0.0.1", "fd00::1", "[fd00::1]"] {
        assert!(RawSettings { advertise: Some(host.into()), ..valid() }.resolve().is_ok(), "{host}");
    }
    for (host, expected) in [
        ("10.0.0.1:7071", "here \"10.0.0.1\""),
        ("[fd00::1]:7071", "without a port"),
        ("", "host name"),
        ("a/b", "host name"),
    ] {
        let problems = RawSettings { advertise: Some(host.into()), ..valid() }.resolve().unwrap_err();
        assert!(problems[0].to_string().contains(expected), "{problems:?}");
    }
}

#[test]
fn service_managers_allow_the_time_that_a_node_takes_to_stop() {
    let NodeConfig { drain_notice, drain_grace, stop_grace, .. } = NodeConfig::default();
    // Each of the last five steps gets at least a second.
    let longest = drain_notice + drain_grace + stop_grace + Duration::from_secs(5);
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for (file, key) in [("deploy/onrush.service", "TimeoutStopSec="), ("docker-compose.yml", "stop_grace_period: ")] {
        let text = std::fs::read_to_string(root.join(file)).unwrap();
        let limit = text.lines().find_map(|line| line.trim().strip_prefix(key)).unwrap();
        let seconds = limit.trim_end_matches('s').parse().unwrap();
        assert!(Duration::from_secs(seconds) > longest, "{file}");
    }
}
