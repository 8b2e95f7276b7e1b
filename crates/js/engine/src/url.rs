//! The parser and the setters of the URL Standard.

use rquickjs::{Object, Result};
use url::{Url, quirks};

use crate::convert::{Text, define};

pub(crate) fn install(host: &Object<'_>) -> Result<()> {
    define(host, "parseUrl", |input: Text, base: Option<Text>| parse(&input, base.as_ref()).as_ref().map(split))?;
    define(host, "updateUrl", |href: Text, part: Text, value: Text| {
        let mut url = Url::parse(&href.0).ok()?;
        update(&mut url, &part.0, &value.0)?;
        Some(split(&url))
    })
}

fn parse(input: &Text, base: Option<&Text>) -> Option<Url> {
    let base = base.map(|base| Url::parse(&base.0)).transpose().ok()?;
    Url::options().base_url(base.as_ref()).parse(&input.0).ok()
}

/// The standard's setters ignore a value that they cannot apply. Returns `None` for such a host, which the library
/// tries again with its prefixes `xn--` masked.
fn update(url: &mut Url, part: &str, value: &str) -> Option<()> {
    match part {
        "protocol" => quirks::set_protocol(url, value).unwrap_or_default(),
        "username" => quirks::set_username(url, value).unwrap_or_default(),
        "password" => quirks::set_password(url, value).unwrap_or_default(),
        "host" => quirks::set_host(url, value).ok()?,
        "hostname" => quirks::set_hostname(url, value).ok()?,
        // The crate would remove the port.
        "port" if !value.is_empty() && value.trim_matches(['\t', '\n', '\r']).is_empty() => {}
        "port" => quirks::set_port(url, value).unwrap_or_default(),
        "pathname" => quirks::set_pathname(url, value),
        "search" => quirks::set_search(url, value),
        "hash" => quirks::set_hash(url, value),
        _ => {}
    }
    Some(())
}

/// In the order of `UrlParts`.
fn split(url: &Url) -> Vec<String> {
    let origin = quirks::origin(url);
    let parts = [
        quirks::href(url),
        &origin,
        quirks::protocol(url),
        quirks::username(url),
        quirks::password(url),
        quirks::host(url),
        quirks::hostname(url),
        quirks::port(url),
        quirks::pathname(url),
        quirks::search(url),
        quirks::hash(url),
    ];
    parts.map(str::to_owned).into()
}
