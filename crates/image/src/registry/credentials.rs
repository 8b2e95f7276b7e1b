//! Authentication at registries: <https://distribution.github.io/distribution/spec/auth/token/>.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use docker_credential::DockerCredential;
use http::{
    Request,
    header::{AUTHORIZATION, CONTENT_TYPE},
};
use http_body_util::Full;

/// What `docker login` or `podman login` has stored for a registry.
pub(super) struct Credentials(Option<DockerCredential>);

/// The header `WWW-Authenticate` of a registry.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Challenge {
    Basic,
    /// Tokens come from the URL `realm`.
    Bearer {
        realm: String,
        service: String,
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
        Some(Self::Bearer { realm: parameters.remove("realm")?, service })
    }
}

impl Credentials {
    /// Runs the user's credential helper, if there is one.
    pub(super) async fn find(registry: &str) -> Self {
        let registry = registry.to_owned();
        let found = tokio::task::spawn_blocking(move || {
            docker_credential::get_credential(&registry)
                .or_else(|_| docker_credential::get_podman_credential(&registry))
        });
        Self(found.await.ok().and_then(Result::ok))
    }

    pub(super) const fn is_anonymous(&self) -> bool {
        self.0.is_none()
    }

    /// The value of `Authorization` with a user and a password.
    pub(super) fn basic(&self) -> Option<String> {
        let Some(DockerCredential::UsernamePassword(user, password)) = &self.0 else { return None };
        Some(format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
    }

    /// The request for a token that may pull a repository.
    pub(super) fn token_request(
        &self,
        realm: &str,
        service: &str,
        repository: &str,
    ) -> Result<Request<Full<Bytes>>, http::Error> {
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("service", service).append_pair("scope", &format!("repository:{repository}:pull"));
        if let Some(DockerCredential::IdentityToken(token)) = &self.0 {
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
        let bearer = Some(Challenge::Bearer { realm: "https://a.example/token?x=1".into(), service: "a".into() });
        for header in [
            r#"Bearer scope="repository:b:pull,push",realm="https://a.example/token?x=1",service="a""#,
            r#"bearer Realm="https://a.example/token?x=1", service=a"#,
        ] {
            assert_eq!(Challenge::parse(header), bearer, "{header}");
        }
        assert_eq!(Challenge::parse(r#"Basic realm="a""#), Some(Challenge::Basic));
        assert_eq!(Challenge::parse("Negotiate"), None);
    }
}
