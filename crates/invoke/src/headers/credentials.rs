//! Recognises the request headers that say who a client is. No registry lists them, so their names decide.

use http::HeaderName;
use onrush_types::SecretWords;

/// Whether a header may carry credentials. If in doubt it does: a wrong `true` only keeps a reply from being shared.
pub fn is_credential_header(name: &HeaderName) -> bool {
    let name = name.as_str();
    // The first two are most of a browser's headers.
    if name.starts_with("accept") || name.starts_with("sec-") || name.starts_with("x-onrush-") {
        return false;
    }
    if matches!(name, "host" | "referer") || name.ends_with("user-agent") || name.ends_with("idempotency-key") {
        return false;
    }
    // These accompany a cookie, and prove nothing without it.
    if name.contains("csrf") || name.contains("xsrf") {
        return false;
    }
    SecretWords::InHeader.occur_in(name) || name.split(['-', '_', '.']).any(|word| SecretWords::OfHeader.has(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_recognised_in_each_spelling() {
        let credentials = "authorization cookie x-api-key X_API_KEY apikey x-auth-token private-token x-session-id \
                           ocp-apim-subscription-key cf-access-jwt-assertion x-forwarded-user x-hasura-admin-secret";
        let others = "accept-language user-agent sec-fetch-user sec-websocket-key idempotency-key x-csrf-token \
                      x-onrush-key x-forwarded-for x-request-id traceparent if-none-match";
        for (names, expected) in [(credentials, true), (others, false)] {
            for name in names.split(' ') {
                assert_eq!(is_credential_header(&name.parse().unwrap()), expected, "{name}");
            }
        }
    }
}
