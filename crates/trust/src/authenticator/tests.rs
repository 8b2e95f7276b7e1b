use onrush_catalog::{Command, Grant, Proposal};
use onrush_types::{ClusterId, RequestId, Roles};

use super::*;
use crate::{Fingerprint, Secret};

/// Creates a token, and a catalog that contains it.
fn create_token(name: &str, rate: Option<&str>) -> (Catalog, Token) {
    let name: Label = name.parse().unwrap();
    let secret = Secret::random().unwrap();
    let grant = Grant::Access(vec!["shop:invoke".parse().unwrap()]);
    let rate = rate.map(|rate| rate.parse().unwrap());
    let add_token = Command::AddToken { name: name.clone(), hash: secret.hash(), grant, life_ms: 1_000, rate };
    let form_cluster = Command::FormCluster {
        cluster: ClusterId::new(),
        voters: 1,
        name: "one".parse().unwrap(),
        peer: "127.0.0.1:7071".to_owned(),
        roles: Roles::default(),
    };
    let mut catalog = Catalog::default();
    for command in [form_cluster, add_token] {
        catalog.apply(&Proposal { request: RequestId::new(), at_ms: 0, command }).accepted().unwrap();
    }
    (catalog, Token { kind: TokenKind::Access, name, secret, authority: Fingerprint::of(b"authority") })
}

#[test]
fn only_the_bearer_of_an_expired_token_is_told_that_it_expired() {
    let (catalog, token) = create_token("ci", None);
    let authenticator = Authenticator::default();
    let principal = authenticator.authenticate(&catalog, &token.to_text(), 999).unwrap();
    assert_eq!(principal.to_string(), "token:ci");
    let expired = authenticator.authenticate(&catalog, &token.to_text(), 1_000).unwrap_err();
    assert!(expired.why.contains("the token ci has expired"), "{expired}");
    let forged = Token { secret: Secret::random().unwrap(), ..token.clone() };
    let unknown = Token { name: "unknown".parse().unwrap(), ..token };
    let refusals =
        [forged, unknown].map(|token| authenticator.authenticate(&catalog, &token.to_text(), 2_000).unwrap_err());
    assert_eq!(refusals[0].why, refusals[1].why, "a refusal does not reveal which names exist");
    assert_eq!(refusals[0].claimed_identity.as_deref(), Some("token:ci"));
    assert_eq!(authenticator.authenticate(&catalog, "nonsense", 0).unwrap_err().claimed_identity, None);
}

#[test]
fn each_token_has_its_own_rate_also_if_it_reuses_a_name() {
    let (catalog, token) = create_token("ci", Some("3/h"));
    let authenticator = Authenticator::default();
    let principal = authenticator.authenticate(&catalog, &token.to_text(), 0).unwrap();
    authenticator.check_rate(&principal).unwrap();
    let refused = authenticator.check_rate(&principal).unwrap_err();
    assert!(refused.code == Code::RateLimited && refused.why.contains("token ci") && refused.why.contains("3/h"));
    let wait = refused.retry_after.unwrap().as_secs();
    assert!((1_100..=1_200).contains(&wait), "{wait}");

    let record = TokenRecord::clone(catalog.tokens.values().next().unwrap());
    let principal = |record| Principal(Identity::ClusterToken(Arc::new(record)));
    authenticator.check_rate(&principal(TokenRecord { created_ms: 7, ..record.clone() })).unwrap();
    let unlimited = principal(TokenRecord { rate: None, ..record });
    assert!((0..9).all(|_| authenticator.check_rate(&unlimited).is_ok()));
}
