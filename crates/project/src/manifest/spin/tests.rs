use std::path::PathBuf;

use onrush_types::{ArtifactRef, Digest, FunctionSpec, Label};
use serde_json::json;

use crate::manifest::Manifest;

fn parse(text: &str) -> Result<Manifest, String> {
    Manifest::parse(text, PathBuf::from("."))
}

fn spec(manifest: &Manifest, name: &str) -> FunctionSpec {
    let (_, function) = manifest.select(Some(name)).unwrap()[0];
    function.spec(ArtifactRef { digest: Digest([1; 32]), size: 1 })
}

/// The path and the function of each route.
fn routes(manifest: &Manifest) -> Vec<(&str, &str)> {
    manifest.routes.iter().map(|route| (route.spec.path.as_str(), route.spec.function.as_str())).collect()
}

const VERSION_2: &str = r#"
spin_manifest_version = 2

[application]
name = "shop"
version = "0.1.0"
authors = ["Ada <ada@example.com>"]

[application.trigger.http]
base = "/v1"

[variables]
api_host = { default = "api.example.com" }
token = { required = true }

[[trigger.http]]
route = "/cart/:order_id/..."
component = "Shop_Cart"

[[trigger.http]]
route = "/cart/:id"
component = "one"
executor = { type = "wagi" }

[[trigger.http]]
route = { private = true }
component = "one"

[component.Shop_Cart]
source = "target/cart.wasm"
description = "the cart"
environment = { QUALITY = "80" }
variables = { endpoint = "https://{{ api_host }}/x" }
allowed_outbound_hosts = ["https://{{ api_host }}", "*://*.example.org:8443"]
key_value_stores = ["default"]
[component.Shop_Cart.build]
command = ["cargo build", "cp a b"]
workdir = "it's here"
watch = ["src/**/*.rs"]

[component.one]
source = "one.wasm"
"#;

#[test]
fn an_application_of_version_2_is_converted() {
    let manifest = parse(VERSION_2).unwrap();
    let cart = spec(&manifest, "shop-cart");
    assert_eq!(cart.environment["QUALITY"], "80");
    assert_eq!(cart.environment["endpoint"], "https://api.example.com/x");
    assert_eq!(cart.egress, ["http://*.example.org:8443", "https://*.example.org:8443", "https://api.example.com"]);
    assert_eq!(cart.stores, ["default"]);
    let (_, function) = manifest.select(Some("shop-cart")).unwrap()[0];
    assert_eq!(function.build.as_deref(), Some(r"cd 'it'\''s here' && cargo build && cp a b"));
    assert_eq!(
        routes(&manifest),
        [("/v1/cart/{id}", "one"), ("/v1/cart/{id}/", "one"), ("/v1/cart/{order_id}/{*trailing}", "shop-cart"),],
        "an exact path takes precedence"
    );
    let route = &manifest.routes[2];
    assert_eq!(route.name.as_str(), "shop-cart-cart-order-id-rest");
    let filters = serde_json::to_value(&route.spec.filters).unwrap();
    assert_eq!(filters, json!([{ "use": "spin", "route": "/cart/:order_id/...", "base": "/v1" }]));
}

#[test]
fn an_application_of_version_1_is_converted() {
    let manifest = parse(
        r#"
        spin_manifest_version = "1"
        name = "hello"
        version = "1.0.0"
        trigger = { type = "http", base = "/" }

        [[component]]
        id = "hello"
        source = "hello.wasm"
        allowed_http_hosts = ["a.example", "https://b.example"]
        config = { greeting = "hi" }
        [component.trigger]
        route = "/..."
        [component.build]
        command = "make"
        "#,
    )
    .unwrap();
    assert_eq!(routes(&manifest), [("/", "hello"), ("/{*trailing}", "hello")]);
    let hello = spec(&manifest, "hello");
    assert_eq!(hello.egress, ["http://a.example", "https://a.example", "https://b.example"]);
    assert_eq!(hello.environment["greeting"], "hi");
}

#[test]
fn private_components_are_not_deployed() {
    let application = |routes: &str| {
        parse(&format!(
            "spin_manifest_version = 2\n[application]\nname = 'a'\n[component.front]\nsource = 'a'\ntargets = \
             ['spin-up:3.3']\n[component.back]\nsource = 'b'\n{routes}\n[[trigger.http]]\nroute = {{ private = true \
             }}\ncomponent = 'back'"
        ))
    };
    let manifest = application("[[trigger.http]]\nroute = 'hello'\ncomponent = 'front'").unwrap();
    assert_eq!(routes(&manifest), [("/hello", "front"), ("/hello/", "front")], "the first '/' can be left out");
    assert_eq!(manifest.functions.keys().map(Label::as_str).collect::<Vec<_>>(), ["front"]);
    assert!(manifest.notes[0].contains("back is not deployed"), "{:?}", manifest.notes);
    assert!(application("").unwrap_err().contains("no component has a public route"));
}

#[test]
fn unsupported_keys_are_refused_by_name() {
    let with = |component: &str, rest: &str| {
        let text = format!(
            "spin_manifest_version = 2\n[application]\nname = 'a'\n[variables]\ntoken = {{ required = true }}\n\
             [component.a]\n{component}\n{rest}"
        );
        parse(&text).map(drop).unwrap_err()
    };
    let source = "source = 'a.wasm'\n";
    for (component, words) in [
        ("key_value_stores = ['My_Store']", ["component \"a\"", "key_value_stores: \"My_Store\""]),
        ("sqlite_databases = ['default']", ["component \"a\"", "sqlite_databases"]),
        ("ai_models = ['llama']", ["component \"a\"", "ai_models"]),
        ("files = ['a.txt']", ["component \"a\"", "files"]),
        ("dependencies = { 'a:b' = '1' }", ["dependencies", "wac plug"]),
        ("colour = 'red'", ["colour", "unknown key"]),
        ("allowed_outbound_hosts = ['redis://a.example']", ["allowed_outbound_hosts", "\"redis\""]),
        ("allowed_outbound_hosts = ['http://self']", ["allowed_outbound_hosts", "Spin's own names"]),
        ("allowed_outbound_hosts = ['https://{{ missing }}']", ["[variables]", "missing"]),
        ("variables = { a = '{{ token }}' }", ["variables.a", "default"]),
    ] {
        let why = with(&format!("{source}{component}"), "");
        assert!(words.iter().all(|word| why.contains(word)), "{component}: {why}");
    }
    let why = with("source = { url = 'https://a.example/a.wasm', digest = 'sha256:0' }", "");
    assert!(why.contains("source") && why.contains("download"), "{why}");
    for (trigger, words) in [
        ("[[trigger.redis]]\nchannel = 'c'\ncomponent = 'a'", ["trigger.redis", "only http"]),
        ("[[trigger.http]]\nroute = '/'\ncomponent = 'b'", ["\"b\"", "does not exist"]),
        ("[[trigger.http]]\nroute = '/'\ncomponent = { source = 'a' }", ["component", "[component.NAME]"]),
        ("[[trigger.http]]\nroute = '/x'\nstatic_response = { body = 'hi' }", ["static_response", "not supported"]),
        (
            "[[trigger.http]]\nroute = '/'\ncomponent = 'a'\nexecutor = { type = 'wagi', argv = 'x' }",
            ["executor.argv", "\"a\""],
        ),
        ("[[trigger.http]]\nroute = '/function/x'\ncomponent = 'a'", ["path: ", "gateway's own"]),
        (
            "[[trigger.http]]\nroute = '/x'\ncomponent = 'a'\n[[trigger.http]]\nroute = '/x'\ncomponent = 'a'",
            ["route 3", "name"],
        ),
    ] {
        let why = with(source, trigger);
        assert!(words.iter().all(|word| why.contains(word)), "{trigger}: {why}");
    }
    assert!(parse("spin_manifest_version = 3").unwrap_err().contains("must be 2"));
}
