//! The NATS streams that are granted to namespaces.

use onrush_types::Label;

use crate::{Api, ApiError, Operation, views::StreamView};

impl Api {
    /// The grants of one namespace, or of all that the caller may read.
    pub(crate) async fn granted_streams(&self, namespace: Option<&Label>) -> Result<Vec<StreamView>, ApiError> {
        self.allow_list(namespace, Operation::ListTriggers)?;
        let is_shown = |owner: &&Label| {
            namespace.is_none_or(|wanted| wanted == *owner) && self.may(Some(owner), Operation::ListTriggers)
        };

        let mut grants = Vec::new();
        for (stream, owners) in &self.catalog(false).await?.streams {
            let view = |owner: &Label| StreamView { stream: stream.clone(), namespace: owner.to_string() };
            grants.extend(owners.iter().filter(is_shown).map(view));
        }
        Ok(grants)
    }
}
