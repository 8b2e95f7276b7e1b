//! The URL of a server. It contains a password, so no message quotes it.

use std::{net::IpAddr, time::Duration};

use onrush_egress::is_loopback;
use percent_encoding::percent_decode_str;
use url::Url;

const EXPECTED: &str = "expected postgres://USER:PASSWORD@HOST:PORT/DATABASE, with special characters percent-encoded";

pub(crate) const DEFAULT_SCHEMA: &str = "public";

const MAX_HOSTS: usize = 16;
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

/// Whether SCRAM proves that both sides see the same certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BindingMode {
    Disabled,
    IfOffered,
    Required,
}

/// One of the servers of a URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServerHost {
    /// A name, or an address without brackets. The certificate must have it.
    pub(crate) name: String,
    /// From `hostaddr`: where to connect, instead of the name's addresses.
    pub(crate) address: Option<IpAddr>,
    pub(crate) port: u16,
}

#[derive(PartialEq, Eq)]
pub(crate) struct ServerUrl {
    /// At least one. They are tried in this order.
    pub(crate) hosts: Vec<ServerHost>,
    pub(crate) user: String,
    pub(crate) password: String,
    pub(crate) database: String,
    /// From `sslmode`.
    tls: Option<TlsMode>,
    pub(crate) channel_binding: BindingMode,
    /// From `target_session_attrs`: SQL that must be true in a session. All hosts are tried with each, in this order.
    pub(crate) conditions: &'static [Option<&'static str>],
    /// For each host.
    pub(crate) connect_timeout: Duration,
    pub(crate) application_name: String,
    /// Settings of each session, such as `-c search_path=shop`.
    pub(crate) options: Option<String>,
    /// From Prisma's `schema`: the only one in the search path.
    pub(crate) schema: Option<String>,
}

impl ServerUrl {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let urls = split_by_host(text.trim()).ok_or(EXPECTED)?;
        let url = urls.first().ok_or(EXPECTED)?;
        let is_postgres = matches!(url.scheme(), "postgres" | "postgresql");
        if !is_postgres || url.fragment().is_some() {
            return Err(EXPECTED.to_owned());
        }

        let database = Some(url.path().trim_start_matches('/')).filter(|name| !name.is_empty());
        let mut server = Self {
            hosts: urls.iter().map(read_host).collect::<Option<_>>().ok_or(EXPECTED)?,
            user: decode(url.username())?,
            password: decode(url.password().unwrap_or_default())?,
            database: decode(database.unwrap_or_default())?,
            tls: None,
            channel_binding: BindingMode::Disabled,
            conditions: &[None],
            connect_timeout: DEFAULT_CONNECT_TIMEOUT,
            application_name: "onrush".to_owned(),
            options: None,
            schema: None,
        };
        let pairs = url.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        for (pair, (name, value)) in pairs.zip(url.query_pairs()) {
            // libpq keeps a `+`.
            let encoded = pair.split_once('=').unwrap_or_default().1;
            match &*name {
                "options" => server.options = Some(decode_options(encoded)),
                "user" => server.user = decode(encoded)?,
                "password" => server.password = decode(encoded)?,
                "dbname" => server.database = decode(encoded)?,
                name if has_no_effect(name, &value) => {}
                name => server.set_parameter(name, &value)?,
            }
        }
        if server.user.is_empty() {
            return Err(EXPECTED.to_owned());
        }
        if server.database.is_empty() {
            server.database.clone_from(&server.user);
        }
        if url.query_pairs().any(|(name, _)| name == "sslrootcert") {
            server.tls = Some(TlsMode::Required);
        }
        Ok(server)
    }

    /// Unless the URL says otherwise, only connections within this machine are not encrypted.
    pub(crate) fn tls_mode(&self, host: &ServerHost) -> TlsMode {
        let is_local = host.address.map_or_else(|| is_loopback(&host.name), |address| address.is_loopback());
        self.tls.unwrap_or(if is_local { TlsMode::Disabled } else { TlsMode::Required })
    }

    fn set_parameter(&mut self, name: &str, value: &str) -> Result<(), String> {
        let expected = |values: &str| Err(format!("invalid {name}: expected {values}"));
        match (name, value) {
            ("sslmode", "disable") => self.tls = Some(TlsMode::Disabled),
            ("sslmode", "prefer" | "allow") => self.tls = Some(TlsMode::IfOffered),
            ("sslmode", "require" | "verify-ca" | "verify-full") => self.tls = Some(TlsMode::Required),
            ("sslmode", _) => return expected("verify-full, verify-ca, require, prefer, allow or disable"),
            ("sslrootcert", "system") => {}
            ("sslrootcert", _) => return expected("system; add other authorities to [tune.wasm.egress] authorities"),
            ("channel_binding", "disable") => self.channel_binding = BindingMode::Disabled,
            ("channel_binding", "prefer") => self.channel_binding = BindingMode::IfOffered,
            ("channel_binding", "require") => self.channel_binding = BindingMode::Required,
            ("channel_binding", _) => return expected("require, prefer or disable"),
            ("target_session_attrs", _) => match find_conditions(value) {
                Some(conditions) => self.conditions = conditions,
                None => return expected("any, read-write, read-only, primary, standby or prefer-standby"),
            },
            ("hostaddr", _) => match value.split(',').map(str::parse).collect::<Result<Vec<IpAddr>, _>>() {
                Ok(addresses) if addresses.len() == self.hosts.len() => {
                    for (host, address) in self.hosts.iter_mut().zip(addresses) {
                        host.address = Some(address);
                    }
                }
                _ => return expected("an IP address for each host, separated by commas"),
            },
            ("connect_timeout", _) => match value.parse() {
                Ok(seconds @ 1..=MAX_CONNECT_SECONDS) => self.connect_timeout = Duration::from_secs(seconds),
                // libpq then sets no limit.
                Ok(0) => self.connect_timeout = Duration::from_secs(MAX_CONNECT_SECONDS),
                _ => return expected(&format!("0 to {MAX_CONNECT_SECONDS} seconds")),
            },
            ("application_name", _) => value.clone_into(&mut self.application_name),
            ("schema", "") => return expected("the name of a schema"),
            ("schema", _) => self.schema = Some(value.to_owned()),
            _ => {
                let known = "sslmode, sslrootcert, channel_binding, hostaddr, target_session_attrs, connect_timeout, \
                             application_name, options, schema, user, password and dbname";
                // The rest of a password with an unencoded question mark.
                let name = if name.contains('@') { "after the question mark" } else { name };
                return Err(format!("the parameter {name} is not supported: remove it; a URL may have {known}"));
            }
        }
        Ok(())
    }
}

/// The same URL for each of its hosts.
fn split_by_host(text: &str) -> Option<Vec<Url>> {
    let start = text.find("://")? + "://".len();
    let end = text[start..].find(['/', '?', '#']).map_or(text.len(), |length| start + length);
    let start = text[..end].rfind('@').map_or(start, |at| at + 1);
    let hosts = text[start..end].split(',');
    let urls = hosts.map(|host| Url::parse(&format!("{}{host}{}", &text[..start], &text[end..])).ok());
    urls.collect::<Option<Vec<_>>>().filter(|urls| urls.len() <= MAX_HOSTS)
}

fn read_host(url: &Url) -> Option<ServerHost> {
    let name = url.host_str()?.trim_matches(['[', ']']);
    let port = url.port().unwrap_or(DEFAULT_PORT);
    (!name.is_empty() && !name.contains('%')).then(|| ServerHost { name: name.to_owned(), address: None, port })
}

fn find_conditions(target: &str) -> Option<&'static [Option<&'static str>]> {
    const IS_STANDBY: Option<&str> = Some("pg_catalog.pg_is_in_recovery()");
    let conditions: &'static [Option<&'static str>] = match target {
        "any" => &[None],
        "read-write" => &[Some("pg_catalog.current_setting('transaction_read_only') = 'off'")],
        "read-only" => &[Some("pg_catalog.current_setting('transaction_read_only') = 'on'")],
        "primary" => &[Some("not pg_catalog.pg_is_in_recovery()")],
        "standby" => &[IS_STANDBY],
        "prefer-standby" => &[IS_STANDBY, None],
        _ => return None,
    };
    Some(conditions)
}

/// Whether a parameter asks for what happens anyway, or tunes a part of another client that the pool replaces.
fn has_no_effect(name: &str, value: &str) -> bool {
    match name {
        // The pool checks idle connections itself.
        "keepalives" | "keepalives_idle" | "keepalives_interval" | "keepalives_count" | "tcp_user_timeout" => true,
        // Prisma's pool, and Supabase's label.
        "connection_limit" | "pool_timeout" | "pgbouncer" | "statement_cache_size" | "supa" => true,
        "client_encoding" => value.eq_ignore_ascii_case("utf8") || value.eq_ignore_ascii_case("utf-8"),
        "gssencmode" => matches!(value, "disable" | "prefer"),
        _ => false,
    }
}

/// libpq keeps a `+`, and the encoders of forms write one for a space. So it is a space where the server would accept
/// that, and otherwise part of a value, as in `-c TimeZone=Etc/GMT+1`.
fn decode_options(encoded: &str) -> String {
    let mut parts = encoded.split('+').map(|part| percent_decode_str(part).decode_utf8_lossy());
    let mut options = parts.next().unwrap_or_default().into_owned();
    for part in parts {
        let before = options.rsplit(' ').next().unwrap_or_default();
        let after = part.split(' ').next().unwrap_or_default();
        let is_in_value = options.contains('=') && !before.is_empty() && !before.ends_with('\\');
        let needs_argument = before.starts_with('-') && !before.contains('=');
        let starts_option = after.is_empty() || after.starts_with('-') || after.contains('=');
        options.push(if is_in_value && !needs_argument && !starts_option { '+' } else { ' ' });
        options.push_str(&part);
    }
    options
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
        assert_eq!([url.user, url.password, url.database], ["a@b", "p/#", "a@b"]);
        assert_eq!(url.hosts, [ServerHost { name: "fd00::1".to_owned(), address: None, port: 5432 }]);
        assert_eq!(url.options.as_deref(), Some("-c a=b"));
    }

    #[test]
    fn parameters_may_replace_the_parts_as_for_libpq() {
        let url = ServerUrl::parse("postgres://h?user=a%40b&password=p+q&connect_timeout=0&sslmode=allow").unwrap();
        assert_eq!((url.connect_timeout.as_secs(), url.tls), (MAX_CONNECT_SECONDS, Some(TlsMode::IfOffered)));
        assert_eq!([url.user, url.password, url.database], ["a@b", "p+q", "a@b"]);
        assert_eq!(ServerUrl::parse("postgres://u@h/a?dbname=b").unwrap().database, "b");
    }

    #[test]
    fn each_host_has_its_own_port_and_its_own_default_for_tls() {
        let url = ServerUrl::parse("postgres://u:a,b@localhost:1,[fd00::1],db.example:3/a").unwrap();
        let hosts: Vec<_> = url.hosts.iter().map(|host| (host.name.as_str(), host.port, url.tls_mode(host))).collect();
        let required = TlsMode::Required;
        assert_eq!(
            hosts,
            [("localhost", 1, TlsMode::Disabled), ("fd00::1", 5432, required), ("db.example", 3, required)]
        );
        assert_eq!(url.password, "a,b");
    }

    #[test]
    fn a_plus_in_options_is_a_space_only_where_the_server_accepts_one() {
        for (encoded, expected) in [
            ("-c+a%3Db+-c+c%3Dd+", "-c a=b -c c=d "),
            ("-c%20TimeZone%3DEtc/GMT+1", "-c TimeZone=Etc/GMT+1"),
            ("-c+a%3Db+c+d+--e%3Df%2B-g", "-c a=b+c+d --e=f+-g"),
            ("-c+a%3Db%5C+c", "-c a=b\\ c"),
            ("-c+a%3Db+endpoint%3Dc", "-c a=b endpoint=c"),
        ] {
            assert_eq!(decode_options(encoded), expected);
        }
    }

    #[test]
    fn tls_is_required_unless_the_server_is_on_this_machine_or_the_url_says_otherwise() {
        for (rest, mode) in [
            ("db.example/a", TlsMode::Required),
            ("db.example/a?sslmode=disable", TlsMode::Disabled),
            ("db.example/a?sslmode=prefer", TlsMode::IfOffered),
            ("127.0.0.1/a", TlsMode::Disabled),
            ("localhost/a?hostaddr=192.0.2.1", TlsMode::Required),
            ("localhost/a?sslmode=require", TlsMode::Required),
        ] {
            let url = ServerUrl::parse(&format!("postgres://u@{rest}")).unwrap();
            assert_eq!(url.tls_mode(&url.hosts[0]), mode, "{rest}");
        }
    }

    #[test]
    fn a_url_that_names_its_authorities_is_encrypted_whatever_follows() {
        let server = ServerUrl::parse("postgres://u@localhost/a?sslrootcert=system&sslmode=disable").unwrap();
        assert_eq!(server.tls_mode(&server.hosts[0]), TlsMode::Required);
    }

    #[test]
    fn what_cannot_be_honoured_is_refused_without_quoting_the_password() {
        for url in [
            "mysql://u:secret@h/a",
            "host=h password=secret",
            "postgres://u:secret@h1,/a",
            "postgres://u:secret@h1,h2/a?hostaddr=10.0.0.1",
            "postgres://u:secret@h/a?gssencmode=require",
            "postgres://u:secret@h/a?target_session_attrs=master",
            "postgres://u:secret@%2Frun%2Fpostgresql/a",
            "postgres://u@x:1?secret@h/a",
            "postgres://u:secret@h/a?sslmode=always",
            "postgres://u:secret@h/a?sslrootcert=/ca.pem",
            "postgres://u:secret@h/a?connect_timeout=61",
            "postgres://h/a?password=secret",
        ] {
            assert!(!ServerUrl::parse(url).err().unwrap().contains("secret"), "{url}");
        }
    }
}
