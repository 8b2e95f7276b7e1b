//! Authentication at registries: <https://distribution.github.io/distribution/spec/auth/token/>.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{
    Request,
    header::{AUTHORIZATION, CONTENT_TYPE},
};
use http_body_util::Full;

/// The outcome of the search for a login. The default is anonymous.
#[derive(Default)]
pub(super) struct Credentials {
    pub(super) login: Option<Login>,
    /// Why places that may have a login could not be read.
    pub(super) problems: Vec<String>,
}

/// What `docker login` or `podman login` has stored for a registry.
pub(super) enum Login {
    Password {
        user: String,
        password: String,
    },
    /// A refresh token of OAuth 2.
    IdentityToken(String),
}

impl Login {
    /// Some helpers return an empty user for a registry that they do not know.
    pub(super) fn with_password(user: &str, password: &str) -> Option<Self> {
        (!user.is_empty()).then(|| Self::Password { user: user.to_owned(), password: password.to_owned() })
    }
}

/// The header `WWW-Authenticate` of a registry.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Challenge {
    Basic,
    /// Tokens come from the URL `realm`.
    Bearer {
        realm: String,
        service: String,
        scope: Option<String>,
    },
}

impl Challenge {
    pub(super) fn parse(header: &str) -> Option<Self> {
        let (scheme, mut rest) = header.split_once(' ').unwrap_or((header, ""));
        if scheme.eq_ignore_ascii_case("basic") {
            return Some(Self::Basic);
        }

        let mut parameters = BTreeMap::new();
        while let Some((name, after)) = rest.split_once('=') {
            let (text, end) = after.strip_prefix('"').map_or((after, ','), |quoted| (quoted, '"'));
            let (value, remaining) = text.split_once(end).unwrap_or((text, ""));
            parameters.insert(name.trim_matches([',', ' ']).to_ascii_lowercase(), value.to_owned());
            rest = remaining;
        }
        let service = parameters.remove("service").unwrap_or_default();
        Some(Self::Bearer { realm: parameters.remove("realm")?, service, scope: parameters.remove("scope") })
    }
}

impl Credentials {
    /// The value of `Authorization` with a user and a password.
    pub(super) fn basic(&self) -> Option<String> {
        let Some(Login::Password { user, password }) = &self.login else { return None };
        Some(format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
    }

    pub(super) fn token_request(
        &self,
        realm: &str,
        service: &str,
        scope: &str,
    ) -> Result<Request<Full<Bytes>>, http::Error> {
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("service", service).append_pair("scope", scope);
        if let Some(Login::IdentityToken(token)) = &self.login {
            form.extend_pairs([("grant_type", "refresh_token"), ("client_id", "onrush"), ("refresh_token", token)]);
            let request = Request::post(realm).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            return request.body(form.finish().into());
        }

        let separator = if realm.contains('?') { '&' } else { '?' };
        let request = Request::get(format!("{realm}{separator}{}", form.finish()));
        self.basic().into_iter().fold(request, |request, it| request.header(AUTHORIZATION, it)).body(Full::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenges_are_read_with_and_without_quotes() {
        let scope = Some("repository:b:pull,push".into());
        let bearer =
            Some(Challenge::Bearer { realm: "https://a.example/token?x=1".into(), service: "a".into(), scope });
        for header in [
            r#"Bearer scope="repository:b:pull,push",realm="https://a.example/token?x=1",service="a""#,
            r#"bearer Realm="https://a.example/token?x=1", service=a, scope="repository:b:pull,push""#,
        ] {
            assert_eq!(Challenge::parse(header), bearer, "{header}");
        }
        assert_eq!(Challenge::parse(r#"Basic realm="a""#), Some(Challenge::Basic));
        assert_eq!(Challenge::parse("Negotiate"), None);
    }
}
