//! The keys that sign requests, from a file in the format of Amazon's tools. It is read again while the node runs, so
//! that another program can renew temporary keys.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use object_store::{CredentialProvider, aws::AwsCredential};
use onrush_types::decode_text;
use tokio::{sync::Mutex, time::Instant};
use tracing::warn;

/// How long the content of the file is used before it is read again.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// `Debug` of the keys does not print the secret ones.
#[derive(Debug)]
pub(super) struct CredentialsFile {
    path: PathBuf,
    loaded: Mutex<LoadedKeys>,
}

#[derive(Debug)]
struct LoadedKeys {
    keys: Arc<AwsCredential>,
    read_at: Instant,
}

impl CredentialsFile {
    pub(super) fn open(path: &Path) -> Result<Self, String> {
        let keys = decode_file(path, std::fs::read(path))?;
        Ok(Self { path: path.to_owned(), loaded: Mutex::new(LoadedKeys { keys, read_at: Instant::now() }) })
    }
}

#[async_trait]
impl CredentialProvider for CredentialsFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut loaded = self.loaded.lock().await;
        if loaded.read_at.elapsed() >= RELOAD_INTERVAL {
            match decode_file(&self.path, tokio::fs::read(&self.path).await) {
                Ok(keys) => loaded.keys = keys,
                Err(error) => warn!(error, "failed to reload the S3 credentials, keeping the previous ones"),
            }
            loaded.read_at = Instant::now();
        }
        Ok(Arc::clone(&loaded.keys))
    }
}

fn decode_file(path: &Path, bytes: std::io::Result<Vec<u8>>) -> Result<Arc<AwsCredential>, String> {
    let text = bytes.and_then(decode_text).map_err(|error| format!("credentials: {}: {error}", path.display()))?;
    let keys = parse(&text).map_err(|key| format!("credentials: {}: there is no line {key} = ...", path.display()))?;
    Ok(Arc::new(keys))
}

/// Reads the profile `default`, or else the first one. The error is the missing key.
fn parse(text: &str) -> Result<AwsCredential, &'static str> {
    let mut profile = "";
    let mut settings = Vec::new();
    for line in text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            profile = name.trim();
        } else if let Some((key, value)) = line.split_once('=') {
            settings.push((profile, key.trim(), value.trim()));
        }
    }

    let profiles = || settings.iter().map(|(profile, _, _)| *profile);
    let chosen = profiles().find(|profile| *profile == "default").or_else(|| profiles().next());
    let find = |wanted: &'static str| {
        let setting = settings.iter().find(|(profile, key, _)| Some(*profile) == chosen && *key == wanted);
        setting.map(|(_, _, value)| (*value).to_owned()).filter(|value| !value.is_empty()).ok_or(wanted)
    };
    Ok(AwsCredential {
        key_id: find("aws_access_key_id")?,
        secret_key: find("aws_secret_access_key")?,
        token: find("aws_session_token").ok(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const OTHER: &str = "[other]\naws_access_key_id = B\naws_secret_access_key = b\naws_session_token = t\n";

    #[test]
    fn the_default_profile_is_used_and_not_mixed_with_others() {
        let keys = parse(&format!("{OTHER}[default]\naws_access_key_id = A\naws_secret_access_key=a/b=c\n")).unwrap();
        assert_eq!((keys.key_id.as_str(), keys.secret_key.as_str(), keys.token), ("A", "a/b=c", None));
        assert_eq!(parse(&format!("[default]\naws_access_key_id = A\n{OTHER}")).err(), Some("aws_secret_access_key"));
    }

    #[tokio::test(start_paused = true)]
    async fn renewed_keys_are_used_and_a_broken_file_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("credentials");
        std::fs::write(&path, "aws_access_key_id = A\naws_secret_access_key = a").unwrap();
        let file = CredentialsFile::open(&path).unwrap();
        for text in [OTHER, ""] {
            std::fs::write(&path, text).unwrap();
            tokio::time::advance(RELOAD_INTERVAL).await;
            let keys = file.get_credential().await.unwrap();
            assert_eq!((keys.key_id.as_str(), keys.token.as_deref()), ("B", Some("t")));
        }
    }

    #[test]
    fn a_byte_order_mark_is_not_part_of_the_first_line() {
        let text = "\u{feff}aws_access_key_id = id \r\naws_secret_access_key = secret \r\n";
        let keys = decode_file(Path::new("credentials"), Ok(text.into())).unwrap();
        assert_eq!((keys.key_id.as_str(), keys.secret_key.as_str()), ("id", "secret"));
    }
}
