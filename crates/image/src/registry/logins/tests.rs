use std::{fs, os::unix::fs::PermissionsExt as _};

use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;

/// The files and variables of a user.
pub(crate) struct Home {
    folder: TempDir,
    variables: BTreeMap<&'static str, OsString>,
}

impl Home {
    pub(crate) fn new() -> Self {
        let mut home = Self { folder: tempfile::tempdir().unwrap(), variables: BTreeMap::new() };
        for (name, path) in [("HOME", ""), ("XDG_RUNTIME_DIR", "run"), ("PATH", "bin")] {
            home.set_path(name, path);
        }
        home
    }

    fn set_path(&mut self, name: &'static str, path: &str) {
        self.variables.insert(name, self.folder.path().join(path).into());
    }

    pub(crate) fn write(&self, name: &str, content: &(impl ToString + ?Sized)) {
        let path = self.folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content.to_string()).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o700)).unwrap();
    }

    /// The script has the registry in `$key`.
    pub(crate) fn add_helper(&self, name: &str, script: &str) {
        self.write(&format!("bin/docker-credential-{name}"), &format!("#!/bin/sh\nread -r key\n{script}\n"));
    }

    pub(crate) fn logins(&self) -> LoginStore {
        LoginStore::new(|name| self.variables.get(name).cloned())
    }

    /// The user or the token, and then the problems.
    async fn find(&self, image: &str) -> String {
        let Credentials { login, problems } = self.logins().find(&image.parse().unwrap()).await;
        let login = match login {
            Some(Login::Password { user, .. }) => user,
            Some(Login::IdentityToken(token)) => format!("token {token}"),
            None => "anonymous".to_owned(),
        };
        [vec![login], problems].concat().join("; ")
    }
}

pub(crate) fn stored(user: &str) -> Value {
    json!({ "auth": STANDARD.encode(format!("{user}:secret")) })
}

#[tokio::test]
async fn each_place_is_searched_and_precedes_the_ones_before_it() {
    let mut home = Home::new();
    home.set_path("REGISTRY_AUTH_FILE", "named.json");
    home.write(".dockercfg", &json!({ "a.example": stored("legacy") }));
    assert_eq!(home.find("a.example/shop").await, "legacy");

    for (variable, file) in [
        (None, ".docker/containers/auth.json"),
        (None, ".config/containers/auth.json"),
        (Some("XDG_CONFIG_HOME"), "settings/containers/auth.json"),
        (None, "run/containers/auth.json"),
        (None, "named.json"),
        (None, ".docker/config.json"),
        (Some("DOCKER_CONFIG"), "docker/config.json"),
    ] {
        if let Some(name) = variable {
            home.set_path(name, file.split('/').next().unwrap());
        }
        home.write(file, &format!("\u{FEFF}{}\r\n", json!({ "auths": { "a.example": stored(file) } })));
        assert_eq!(home.find("a.example/shop").await, file);
    }
    home.variables.insert(INLINE_VARIABLE, json!({ "auths": { "a.example": stored("inline") } }).to_string().into());
    assert_eq!(home.find("a.example/shop").await, "inline");
    assert_eq!(home.find("b.example/shop").await, "anonymous");
}

#[tokio::test]
async fn the_most_specific_key_applies_and_covers_only_whole_names() {
    let home = Home::new();
    let auths = json!({
        "docker.io": stored("hub"),
        "docker.io/team": stored("hub team"),
        "https://A.example/v2/": stored("url"),
        "a.example/team/": stored("team"),
        "b.example:5000": { "username": "plain", "password": "secret" },
        "c.example": { "auth": "", "identitytoken": "t" },
        "d.example/team": stored("only team"),
    });
    home.write(".docker/config.json", &json!({ "auths": auths, "credHelpers": null }));
    for (image, expected) in [
        ("nginx", "hub"),
        ("team/shop", "hub team"),
        ("a.example/team/shop", "team"),
        ("a.example/teammate/shop", "url"),
        ("a.example.org/team/shop", "anonymous"),
        ("a.example:5000/shop", "anonymous"),
        ("b.example:5000/shop", "plain"),
        ("b.example/shop", "anonymous"),
        ("c.example/shop", "token t"),
        ("d.example/other/shop", "anonymous"),
    ] {
        assert_eq!(home.find(image).await, expected, "{image}");
    }
}

#[tokio::test]
async fn helpers_give_a_login_or_none_or_their_own_error() {
    let home = Home::new();
    for (script, expected) in [
        (r#"echo "{\"Username\":\"$key\",\"Secret\":\"s\"}""#, "https://index.docker.io/v1/"),
        (r#"echo '{"Username":"<token>","Secret":"t"}'"#, "token t"),
        (r#"echo '{"Username":"","Secret":""}'"#, "anonymous"),
        ("echo credentials not found in native keychain; exit 1", "anonymous"),
        ("echo session; echo expired >&2; exit 3", "docker-credential-x failed (exit status: 3): session expired"),
        ("echo secret", "docker-credential-x did not print JSON with Username and Secret"),
    ] {
        home.add_helper("x", script);
        for config in [json!({ "credsStore": "x" }), json!({ "credHelpers": { "https://index.docker.io/v1/": "x" } })] {
            home.write(".docker/config.json", &config);
            let found = home.find("nginx").await;
            assert!(found.ends_with(expected), "{script}: {found}");
        }
    }
}

#[tokio::test]
async fn a_broken_place_is_named_without_its_content_and_does_not_hide_the_next() {
    let home = Home::new();
    home.write(".config/containers/auth.json", &json!({ "auths": { "a.example": stored("podman") } }));
    for (config, expected) in [
        (json!({ "credsStore": "absent" }), "docker-credential-absent is not in the PATH"),
        (json!({ "auths": { "a.example": "hunter2" } }), "invalid at line 1"),
        (json!({ "auths": { "a.example": { "auth": "hunter2" } } }), "is not USER:PASSWORD"),
    ] {
        home.write(".docker/config.json", &config);
        let found = home.find("a.example/shop").await;
        assert!(found.starts_with("podman; ") && found.contains(".docker/config.json: "), "{found}");
        assert!(found.contains(expected) && !found.contains("hunter2"), "{found}");
    }
}
