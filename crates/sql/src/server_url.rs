//! The URL of a server. It contains a password, so no message quotes it.

use std::time::Duration;

use onrush_egress::is_loopback;
use percent_encoding::percent_decode_str;
use url::Url;

const EXPECTED: &str =
    "expected postgres://USER:PASSWORD@HOST:PORT/DATABASE, with one host, and special characters percent-encoded";

const DEFAULT_PORT: u16 = 5432;
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_CONNECT_SECONDS: u64 = 60;

/// Whenever TLS is used, the certificate and its name are verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TlsMode {
    Disabled,
    IfOffered,
    Required,
}

#[derive(PartialEq, Eq)]
pub(crate) struct ServerUrl {
    /// A name, or an address without brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) user: String,
    pub(crate) password: String,
    pub(crate) database: String,
    pub(crate) tls: TlsMode,
    pub(crate) requires_channel_binding: bool,
    pub(crate) connect_timeout: Duration,
    pub(crate) application_name: String,
    /// Settings of each session, such as `-c search_path=shop`.
    pub(crate) options: Option<String>,
}

impl ServerUrl {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let url = Url::parse(text.trim()).map_err(|_| EXPECTED)?;
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let has_one_host = !host.is_empty() && !host.contains([',', '%']);
        let is_postgres = matches!(url.scheme(), "postgres" | "postgresql");
        if !is_postgres || !has_one_host || url.username().is_empty() || url.fragment().is_some() {
            return Err(EXPECTED.to_owned());
        }

        let database = Some(url.path().trim_start_matches('/')).filter(|name| !name.is_empty());
        let mut server = Self {
            host: host.to_owned(),
            port: url.port().unwrap_or(DEFAULT_PORT),
            user: decode(url.username())?,
            password: decode(url.password().unwrap_or_default())?,
            database: decode(database.unwrap_or(url.username()))?,
            tls: if is_loopback(host) { TlsMode::Disabled } else { TlsMode::Required },
            requires_channel_binding: false,
            connect_timeout: DEFAULT_CONNECT_TIMEOUT,
            application_name: "onrush".to_owned(),
            options: None,
        };
        for (name, value) in url.query_pairs() {
            server.set_parameter(&name, &value)?;
        }
        Ok(server)
    }

    fn set_parameter(&mut self, name: &str, value: &str) -> Result<(), String> {
        let expected = |values: &str| Err(format!("invalid {name}: expected {values}"));
        match (name, value) {
            ("sslmode", "disable") => self.tls = TlsMode::Disabled,
            ("sslmode", "prefer") => self.tls = TlsMode::IfOffered,
            ("sslmode", "require" | "verify-ca" | "verify-full") => self.tls = TlsMode::Required,
            ("sslmode", _) => return expected("verify-full, verify-ca, require, prefer or disable"),
            ("sslrootcert", "system") => self.tls = TlsMode::Required,
            ("sslrootcert", _) => return expected("system; add other authorities to [tune.wasm.egress] authorities"),
            ("channel_binding", "require" | "disable") => self.requires_channel_binding = value == "require",
            ("channel_binding", _) => return expected("require or disable"),
            ("connect_timeout", _) => match value.parse() {
                Ok(seconds @ 1..=MAX_CONNECT_SECONDS) => self.connect_timeout = Duration::from_secs(seconds),
                _ => return expected(&format!("1 to {MAX_CONNECT_SECONDS} seconds")),
            },
            ("application_name", _) => value.clone_into(&mut self.application_name),
            ("options", _) => self.options = Some(value.to_owned()),
            _ => {
                let known = "sslmode, sslrootcert, channel_binding, connect_timeout, application_name and options";
                // The rest of a password with an unencoded question mark.
                let name = if name.contains('@') { "after the question mark" } else { name };
                return Err(format!("the parameter {name} is not supported: remove it; a URL may have {known}"));
            }
        }
        Ok(())
    }
}

fn decode(text: &str) -> Result<String, String> {
    Ok(percent_decode_str(text).decode_utf8().map_err(|_| EXPECTED)?.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_decoded_and_have_the_defaults_of_libpq() {
        let url = ServerUrl::parse("postgresql://a%40b:p%2F%23@[fd00::1]?options=-c%20a%3Db\n").unwrap();
        assert_eq!([url.host, url.user, url.password, url.database], ["fd00::1", "a@b", "p/#", "a@b"]);
        assert_eq!((url.port, url.options.as_deref()), (5432, Some("-c a=b")));
    }

    #[test]
    fn tls_is_required_unless_the_server_is_on_this_machine_or_the_url_says_otherwise() {
        for (rest, mode) in [
            ("db.example/a", TlsMode::Required),
            ("db.example/a?sslmode=disable", TlsMode::Disabled),
            ("db.example/a?sslmode=prefer", TlsMode::IfOffered),
            ("127.0.0.1/a", TlsMode::Disabled),
            ("localhost/a?sslmode=require", TlsMode::Required),
        ] {
            assert_eq!(ServerUrl::parse(&format!("postgres://u@{rest}")).unwrap().tls, mode, "{rest}");
        }
    }

    #[test]
    fn what_cannot_be_honoured_is_refused_without_quoting_the_password() {
        for url in [
            "mysql://u:secret@h/a",
            "host=h password=secret",
            "postgres://u:secret@h1,h2/a",
            "postgres://u:secret@%2Frun%2Fpostgresql/a",
            "postgres://u@x:1?secret@h/a",
            "postgres://u:secret@h/a?sslmode=allow",
            "postgres://u:secret@h/a?sslrootcert=/ca.pem",
            "postgres://u:secret@h/a?connect_timeout=0",
            "postgres://u@h/a?password=secret",
        ] {
            assert!(!ServerUrl::parse(url).err().unwrap().contains("secret"), "{url}");
        }
    }
}
