//! Asks a credential helper: <https://github.com/docker/docker-credential-helpers#development>.

use std::{
    ffi::OsStr,
    io::{self, ErrorKind},
    process::{Output, Stdio},
    time::Duration,
};

use serde::Deserialize;
use tokio::{io::AsyncWriteExt as _, process::Command};

use super::{credentials::Login, shorten};

/// Long enough to type a passphrase.
const HELPER_TIMEOUT: Duration = Duration::from_secs(120);
/// How helpers report that they have no login for a registry.
const NOT_FOUND: &str = "credentials not found";
/// The user name that marks an identity token.
const TOKEN_USER: &str = "<token>";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HelperResponse {
    username: String,
    secret: String,
}

/// The error has the helper's own message.
pub(super) async fn ask_helper(name: &str, key: &str, search_path: Option<&OsStr>) -> Result<Option<Login>, String> {
    let program = format!("docker-credential-{name}");
    let output = match tokio::time::timeout(HELPER_TIMEOUT, run(&program, key, search_path)).await {
        Ok(Ok(output)) => output,
        Ok(Err(error)) if error.kind() == ErrorKind::NotFound => {
            return Err(format!("its helper {program} is not in the PATH; install it, or remove it from that file"));
        }
        Ok(Err(error)) => return Err(format!("cannot run {program}: {error}")),
        Err(_) => return Err(format!("{program} did not finish within {HELPER_TIMEOUT:?}")),
    };
    if !output.status.success() {
        let text = format!("{} {}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        if text.contains(NOT_FOUND) {
            return Ok(None);
        }
        return Err(format!("{program} failed ({}): {}", output.status, shorten(&text)));
    }

    // The output is not shown, because it may contain the secret.
    let HelperResponse { username, secret } = serde_json::from_slice(&output.stdout)
        .map_err(|_| format!("{program} did not print JSON with Username and Secret"))?;
    Ok(if username == TOKEN_USER {
        Some(Login::IdentityToken(secret))
    } else {
        Login::with_password(&username, &secret)
    })
}

async fn run(program: &str, key: &str, search_path: Option<&OsStr>) -> io::Result<Output> {
    let mut command = Command::new(program);
    command.arg("get").envs(search_path.map(|path| ("PATH", path))).kill_on_drop(true);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    if let Some(mut input) = child.stdin.take() {
        // A helper may exit without reading; its output says why.
        input.write_all(key.as_bytes()).await.ok();
    }
    child.wait_with_output().await
}
