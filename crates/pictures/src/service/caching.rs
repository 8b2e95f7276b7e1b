//! What the headers of a source say about caching. A variant is never easier to cache than a response that led to it.

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{AGE, CACHE_CONTROL, ETAG, EXPIRES, VARY},
};

/// Fields that replace `cache-control` for a CDN.
const CDN_FIELDS: [HeaderName; 3] = [
    HeaderName::from_static("cdn-cache-control"),
    HeaderName::from_static("cloudflare-cdn-cache-control"),
    HeaderName::from_static("surrogate-control"),
];

/// Directives that hold for a chain of responses if one of them has them.
const RESTRICTIONS: [&str; 6] =
    ["private", "no-store", "no-cache", "must-revalidate", "proxy-revalidate", "no-transform"];

/// The value of a directive of `cache-control`; empty if it has none.
pub(super) fn directive<'h>(headers: &'h HeaderMap, wanted: &str) -> Option<&'h str> {
    find_directive(headers, &CACHE_CONTROL, wanted)
}

fn find_directive<'h>(headers: &'h HeaderMap, field: &HeaderName, wanted: &str) -> Option<&'h str> {
    let field = if headers.contains_key(field) { field } else { &CACHE_CONTROL };
    list_items(headers, field).find_map(|directive| {
        let (name, value) = directive.split_once('=').unwrap_or((directive, ""));
        name.trim().eq_ignore_ascii_case(wanted).then_some(value.trim())
    })
}

fn list_items<'h>(headers: &'h HeaderMap, field: &HeaderName) -> impl Iterator<Item = &'h str> + use<'h> {
    let items = headers.get_all(field).iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    // An item that is not text may name anything.
    items.map(|item| str::from_utf8(item).unwrap_or("*").trim()).filter(|item| !item.is_empty())
}

/// Whether shared caches must not store the response.
pub(super) fn is_private(headers: &HeaderMap) -> bool {
    ["private", "no-store"].iter().any(|name| directive(headers, name).is_some())
}

/// The `etag`, if it is strong.
pub(super) fn strong_tag(headers: &HeaderMap) -> Option<&[u8]> {
    headers.get(ETAG).map(HeaderValue::as_bytes).filter(|tag| !tag.is_empty() && !tag.starts_with(b"W/"))
}

/// Whether the response says that every client gets the same content. Requests for sources all have the same `accept`
/// and `accept-encoding`.
pub(super) fn is_same_for_all(headers: &HeaderMap) -> bool {
    let is_fixed = |name: &str| name.eq_ignore_ascii_case("accept") || name.eq_ignore_ascii_case("accept-encoding");
    directive(headers, "public").is_some() && !is_private(headers) && list_items(headers, &VARY).all(is_fixed)
}

/// Gives `headers` the strictest caching and every `Vary` of itself and `other`, another response of the same chain.
pub(super) fn restrict(headers: &mut HeaderMap, other: &HeaderMap) {
    let both = [&*headers, other];
    let cdn_fields = CDN_FIELDS.into_iter().filter(|field| both.iter().any(|it| it.contains_key(field)));
    let controls = cdn_fields.chain([CACHE_CONTROL]).map(|field| (strictest_directives(both, &field), field));
    let mut fields: Vec<_> = controls.collect();

    let mut names: Vec<String> = Vec::new();
    for name in both.iter().flat_map(|it| list_items(it, &VARY)) {
        if !names.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            names.push(name.to_owned());
        }
    }
    fields.push((names, VARY));
    let age = both.iter().filter_map(|it| it.get(AGE)?.to_str().ok()?.parse::<u64>().ok()).max();
    fields.push((age.iter().map(u64::to_string).collect(), AGE));

    for (items, field) in fields {
        match HeaderValue::try_from(items.join(", ")) {
            Ok(value) if !items.is_empty() => headers.insert(field, value),
            Ok(_) | Err(_) => headers.remove(field),
        };
    }
    // These lifetimes were meant for one response only.
    headers.remove(EXPIRES);
    headers.remove("x-accel-expires");
}

/// A response that names no lifetime has none.
fn strictest_directives(both: [&HeaderMap; 2], field: &HeaderName) -> Vec<String> {
    let has = |name: &str| both.map(|headers| find_directive(headers, field, name).is_some());
    let seconds = |name: &str| {
        both.map(|headers| find_directive(headers, field, name).map(|text| text.parse::<u64>().unwrap_or(0)))
    };

    let mut directives: Vec<_> =
        RESTRICTIONS.into_iter().filter(|name| has(name).contains(&true)).map(str::to_owned).collect();
    if has("no-store").contains(&true) {
        return directives;
    }
    let is_shared = !has("private").contains(&true);
    directives.extend((is_shared && has("public") == [true; 2]).then(|| "public".to_owned()));
    directives.extend((has("immutable") == [true; 2]).then(|| "immutable".to_owned()));

    let max_age = seconds("max-age");
    if max_age != [None; 2] {
        directives.push(format!("max-age={}", max_age[0].min(max_age[1]).unwrap_or(0)));
    }
    let shared_age = seconds("s-maxage");
    if is_shared && shared_age != [None; 2] {
        let shortest = shared_age[0].or(max_age[0]).min(shared_age[1].or(max_age[1]));
        directives.push(format!("s-maxage={}", shortest.unwrap_or(0)));
    }
    for name in ["stale-while-revalidate", "stale-if-error"] {
        if let [Some(first), Some(second)] = seconds(name) {
            directives.push(format!("{name}={}", first.min(second)));
        }
    }
    directives
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From lines such as `vary: cookie`. A line without a name is `cache-control`.
    fn headers(text: &str) -> HeaderMap {
        let fields = text.lines().map(|line| line.split_once(": ").unwrap_or(("cache-control", line)));
        fields.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn a_chain_has_the_strictest_caching_and_every_vary_in_either_order() {
        for (first, second, expected) in [
            ("public, max-age=600", "private, no-store", "private, no-store"),
            ("public, max-age=600, s-maxage=900", "Private, max-age=60", "private, max-age=60"),
            ("public, max-age=600, immutable", "public, max-age=60, s-maxage=900", "public, max-age=60, s-maxage=600"),
            ("public, max-age=600\nexpires: 0", "", "max-age=0"),
            ("no-cache\nage: 5", "max-age=9, stale-if-error=9\nage: 7", "no-cache, max-age=0\nage: 7"),
            ("public\ncdn-cache-control: max-age=600", "private", "private\ncdn-cache-control: private, max-age=0"),
            ("vary: cookie", "vary: cookie\nvary: x-user", "vary: cookie, x-user"),
            ("", "", ""),
        ] {
            for (own, other) in [(first, second), (second, first)] {
                let mut merged = headers(own);
                restrict(&mut merged, &headers(other));
                assert_eq!(merged, headers(expected), "{own:?} and {other:?}");
            }
        }
    }

    #[test]
    fn only_a_public_response_that_does_not_vary_is_the_same_for_all() {
        assert!(is_same_for_all(&headers("public, max-age=0\nvary: Accept-Encoding")));
        for text in ["", "max-age=60", "public\nprivate", "public, no-store", "public\nvary: accept, cookie"] {
            assert!(!is_same_for_all(&headers(text)), "{text}");
        }
        assert_eq!(strong_tag(&headers("etag: W/\"1\"")), None);
    }
}
