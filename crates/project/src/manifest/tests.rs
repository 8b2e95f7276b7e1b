use std::time::Duration;

use super::*;

fn parse(text: &str) -> Result<Manifest, String> {
    Manifest::parse(text, PathBuf::from("."))
}

#[test]
fn a_full_manifest_is_converted_to_a_spec() {
    let manifest = parse(
        r#"
        [function.thumbnail]
        runtime = "wasm"
        source = "target/wasm32-wasip2/release/thumbnail.wasm"
        build = "cargo build --release --target wasm32-wasip2"
        timeout = "5s"
        memory = "128MiB"
        concurrency = 64
        reuse = 0
        environment = { QUALITY = "80" }
        secrets = ["s3-key"]
        egress = ["https://images.example.com"]
        stores = ["thumbnails"]
        idempotent = true
        retries = 3
        max-age = "2h"
        on-failure = "https://example.com/failed"
        "#,
    )
    .unwrap();
    let (name, function) = manifest.select(Some("thumbnail")).unwrap()[0];
    let spec = function.spec(ArtifactRef { digest: onrush_types::Digest([1; 32]), size: 9 });
    assert_eq!(name.as_str(), "thumbnail");
    assert_eq!(spec.limits.timeout, Duration::from_secs(5));
    assert_eq!((spec.limits.memory, spec.limits.concurrency), (128 << 20, Some(64)));
    assert_eq!((&*spec.environment["QUALITY"], &*spec.secrets[0]), ("80", "s3-key"));
    assert_eq!(spec.stores, ["thumbnails"]);
    assert_eq!((spec.async_policy.retries, spec.async_policy.max_age), (Some(3), Some(Duration::from_hours(2))));
    assert_eq!(spec.async_policy.on_failure.as_deref(), Some("https://example.com/failed"));
    assert!(spec.idempotent && !spec.limits.streaming);
    assert!(manifest.select(Some("other")).is_err());
}

#[test]
fn missing_keys_have_their_defaults() {
    let manifest = parse("[function.a]\nsource = 'a.wasm'").unwrap();
    let artifact = ArtifactRef { digest: onrush_types::Digest([1; 32]), size: 9 };
    assert_eq!(manifest.select(None).unwrap()[0].1.spec(artifact), FunctionSpec::new(RuntimeKind::Wasm, artifact));
}

#[test]
fn errors_name_the_invalid_key_or_line() {
    for (text, words) in [
        ("[function.a]\nsource = 'a'\nmemroy = '1MiB'", ["memroy", "line 3"]),
        ("[function.a]\nsource = 'a'\ntimeout = 'soon'", ["timeout", "line 3"]),
        ("[function.a]\nsource = 'a'\ntimeout = '1h'", ["function.a", "timeout"]),
        ("[function.a]", ["source", "missing"]),
        ("[function.A_b]\nsource = 'a'", ["A_b", "not a valid name"]),
        ("[function.a]\nsource = 'a'\nruntime = 'jvm'", ["jvm", "line 3"]),
        ("[function.a]\nsource = 'a'\nsecrets = ['x', 'x']", ["function.a]: secrets", "twice"]),
        (
            "[function.a]\nsource = 'a'\nsecrets = ['s3-key']\nenvironment = { S3_KEY = 'x' }",
            ["function.a]: secrets: s3-key", "environment"],
        ),
        ("[function.a]\nsource = 'a'\nstores = ['a.shop']", ["function.a]: stores", "not a valid name"]),
        ("[function.a]\nsource = 'a'\nhttp = true", ["http", "process"]),
        ("[function.a]\nsource = 'a'\nretries = 101", ["retries", "at most 100"]),
        ("[functions.a]\nsource = 'a'", ["functions", "line 1"]),
        ("", ["no function", "[function.NAME]"]),
    ] {
        let why = parse(text).unwrap_err();
        assert!(words.iter().all(|word| why.contains(word)), "{text:?}: {why}");
    }
}

#[test]
fn the_nearest_manifest_above_a_directory_is_found() {
    let home = tempfile::tempdir().unwrap();
    let deep = home.path().join("project/src/deep");
    std::fs::create_dir_all(&deep).unwrap();
    std::fs::write(home.path().join("onrush.toml"), "").unwrap();
    assert_eq!(find_project_above(&deep), Some(home.path()));
    std::fs::write(home.path().join("project/spin.toml"), "").unwrap();
    assert_eq!(find_project_above(&deep), Some(&*home.path().join("project")));
    assert_eq!(find_manifest(&deep), None);
}

#[test]
fn the_error_for_a_missing_manifest_says_what_to_do() {
    let message = Manifest::read(Path::new("/no/onrush.toml"), None).unwrap_err().to_string();
    assert!(message.contains("onrush new") && message.contains("--process . --http"), "{message}");
}

#[test]
fn an_endless_manifest_is_refused() {
    assert!(Manifest::read(Path::new("/dev/zero"), None).unwrap_err().to_string().contains("larger than"));
}

#[test]
fn international_hosts_become_punycode() {
    let hosts = ["Götz.test", "*.götz.test", "götz.test:80", "Plain.test"].map(to_ascii_host);
    assert_eq!(hosts, ["xn--gtz-sna.test", "*.xn--gtz-sna.test", "götz.test:80", "Plain.test"]);
    let manifest = parse("[function.a]\nsource = 'a'\n[[route]]\nhost = 'götz.test'\nfunction = 'a'").unwrap();
    assert_eq!(manifest.routes[0].spec.host.as_deref(), Some("xn--gtz-sna.test"));
}

#[test]
fn a_manifest_in_utf_16_is_read() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = "\u{feff}[function.a]\r\nsource = 'a.wasm'\r\n";
    std::fs::write(&file, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
    assert_eq!(Manifest::read(file.path(), None).unwrap().select(None).unwrap().len(), 1);
}

#[test]
fn an_image_counts_as_a_server_unless_it_uses_the_runtime_api() {
    let text = "[function.web]\nimage = 'Dockerfile'\ninit = false\n";
    parse(text).unwrap();
    assert!(parse(&format!("{text}runtime-api = true")).unwrap_err().contains("only for an image with an HTTP server"));
}
