//! Settings of the broker: `[tune.nats]`.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use async_nats::{ConnectOptions, ServerAddr};
use onrush_types::decode_text;
use serde::{Deserialize, Serialize};

/// Settings for NATS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// The servers, such as `nats://broker:4222`, or `tls://broker:4222` with encryption. Without any, no function gets
    /// messages.
    pub servers: Vec<String>,
    /// A file with `USER:PASSWORD` or a token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials: Option<PathBuf>,
    /// A PEM file with the authorities of the servers' certificates. Default: the system's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authorities: Option<PathBuf>,
    /// Messages of one trigger that are accepted concurrently.
    pub concurrent: usize,
    /// Time after which the server redelivers a message that was not accepted.
    #[serde(with = "humantime_serde")]
    pub accept_within: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            servers: Vec::new(),
            credentials: None,
            authorities: None,
            concurrent: 64,
            accept_within: Duration::from_secs(30),
        }
    }
}

impl Config {
    /// All violated rules, as messages that begin with the name of the setting. Reads the credentials.
    pub fn problems(&self) -> Vec<String> {
        // The address is not quoted, because it may contain a password.
        let has_invalid_server = self.servers.iter().any(|server| server.parse::<ServerAddr>().is_err());
        let rules = [
            (!has_invalid_server, "servers: expected addresses such as nats://broker:4222 or tls://broker:4222"),
            (self.concurrent > 0, "concurrent: must be above 0"),
        ];
        let problems = rules.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem.to_owned());
        let credentials = self.credentials.as_deref().map(|file| decode_credentials(file, std::fs::read(file)));
        problems.chain(credentials.and_then(Result::err)).collect()
    }

    /// How to connect to the servers.
    pub(crate) async fn connect_options(&self) -> Result<ConnectOptions, String> {
        let mut options = ConnectOptions::new().name("onrush");
        if let Some(file) = &self.credentials {
            let text = decode_credentials(file, tokio::fs::read(file).await);
            let text = text.map_err(|why| format!("[tune.nats] {why}"))?;
            options = match text.split_once(':') {
                Some((user, password)) => options.user_and_password(user.to_owned(), password.to_owned()),
                None => options.token(text),
            };
        }
        Ok(match &self.authorities {
            Some(file) => options.add_root_certificates(file.clone()),
            None => options,
        })
    }
}

fn decode_credentials(file: &Path, bytes: std::io::Result<Vec<u8>>) -> Result<String, String> {
    let text = bytes.and_then(decode_text).map_err(|error| format!("credentials: {}: {error}", file.display()))?;
    match text.trim().lines().collect::<Vec<_>>()[..] {
        [line] => Ok(line.to_owned()),
        _ => Err(format!("credentials: {}: expected one line with USER:PASSWORD or a token", file.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_read_back() {
        let text = "servers = ['nats://broker:4222']\ncredentials = '/etc/onrush/nats'\naccept-within = '10s'";
        let config: Config = toml::from_str(text).unwrap();
        assert_eq!((config.concurrent, config.accept_within), (64, Duration::from_secs(10)));
        assert_eq!(toml::from_str::<Config>(&toml::to_string(&config).unwrap()).unwrap(), config);
        assert!(toml::from_str::<Config>("server = 'a'").is_err());
    }

    #[test]
    fn credentials_are_one_line_without_what_editors_add() {
        let decode = |text: &str| decode_credentials(Path::new("nats"), Ok(text.into()));
        assert_eq!(decode("\u{feff}user:password \r\n\r\n").unwrap(), "user:password");
        for other in ["", "-----BEGIN NATS USER JWT-----\neyJ0\n"] {
            assert!(decode(other).unwrap_err().contains("one line"), "{other}");
        }
    }
}
