//! Which token a client or a new node has.

use std::sync::Arc;

use onrush_types::{Code, CodedError, Digest, Label};
use subtle::ConstantTimeEq as _;

use super::Catalog;
use crate::TokenRecord;

impl Catalog {
    /// The client's token with this name, if the secret is correct and the token has not expired.
    ///
    /// # Errors
    /// The same one for an unknown name and a wrong secret, so that names cannot be guessed. Another one for an expired
    /// token with the correct secret.
    pub fn token(&self, name: &Label, hash: Digest, now_ms: u64) -> Result<&Arc<TokenRecord>, CodedError> {
        let remedy =
            "`onrush token create` makes another, or `onrush token reset` on a node itself where no token is left";
        self.check_token(name, hash, now_ms, remedy)
    }

    /// The same for the join token of a new node.
    ///
    /// # Errors
    /// As for [`Self::token`].
    pub fn join_token(&self, name: &Label, hash: Digest, now_ms: u64) -> Result<&Arc<TokenRecord>, CodedError> {
        self.check_token(name, hash, now_ms, "`onrush token create --join` makes another")
    }

    /// The token with this name and this hash of its secret, also if it has expired.
    pub fn find_token(&self, name: &Label, hash: Digest) -> Option<&Arc<TokenRecord>> {
        self.tokens.get(name).filter(|token| bool::from(token.hash.0.ct_eq(&hash.0)))
    }

    fn check_token(
        &self,
        name: &Label,
        hash: Digest,
        now_ms: u64,
        remedy: &str,
    ) -> Result<&Arc<TokenRecord>, CodedError> {
        let refuse = |why| Err(CodedError { code: Code::Unauthenticated, why });
        match self.find_token(name, hash) {
            Some(token) if now_ms < token.expires_ms => Ok(token),
            Some(_) => refuse(format!("the token {name} has expired; {remedy}")),
            None => refuse(format!("the token is unknown here, or was revoked; {remedy}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use onrush_types::{ClusterId, RequestId, Roles};

    use super::*;
    use crate::{Command, Grant, Proposal};

    #[test]
    fn a_refused_token_names_the_command_that_makes_another_of_its_kind() {
        let (name, hash): (Label, _) = ("nodes".parse().unwrap(), Digest([7; 32]));
        let form = Command::FormCluster {
            cluster: ClusterId::new(),
            voters: 1,
            name: "one".parse().unwrap(),
            peer: "127.0.0.1:7071".to_owned(),
            roles: Roles::default(),
        };
        let add = Command::AddToken { name: name.clone(), hash, grant: Grant::Join(1), life_ms: 1_000, rate: None };
        let mut catalog = Catalog::default();
        for command in [form, add] {
            catalog.apply(&Proposal { request: RequestId::new(), at_ms: 0, command }).accepted().unwrap();
        }
        assert!(catalog.join_token(&name, hash, 999).is_ok());
        for (hash, now_ms) in [(hash, 1_000), (Digest([8; 32]), 0)] {
            let node = catalog.join_token(&name, hash, now_ms).unwrap_err().why;
            assert!(node.contains("`onrush token create --join`"), "{node}");
            let client = catalog.token(&name, hash, now_ms).unwrap_err().why;
            assert!(client.contains("`onrush token create`") && client.contains("token reset"), "{client}");
        }
    }
}
