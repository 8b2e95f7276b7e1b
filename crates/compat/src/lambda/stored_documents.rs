//! JSON documents that clients store with a function by kind and name: URLs, event settings, policies.

use std::{collections::BTreeMap, sync::Arc};

use onrush_api::Api;
use onrush_catalog::{Command, ExpectedAnnotations, Function};
use onrush_lambda::LambdaError;
use serde_json::Value;

use super::{reply::to_lambda_error, request::LambdaRequest, settings::annotation_key};

/// The documents of one kind, which are stored as annotations.
pub(super) struct StoredDocuments(pub(super) &'static str);

impl StoredDocuments {
    fn key(&self, name: &str) -> String {
        annotation_key(&format!("{}:{name}", self.0))
    }

    /// All documents of a function, by name.
    pub(super) fn all(&self, function: &Function) -> BTreeMap<String, Value> {
        let prefix = self.key("");
        let own = function
            .annotations
            .iter()
            .filter_map(|(key, text)| Some((key.strip_prefix(&prefix)?.to_owned(), serde_json::from_str(text).ok()?)));
        own.collect()
    }

    /// One document.
    pub(super) fn get(&self, function: &Function, name: &str) -> Option<Value> {
        serde_json::from_str(function.annotations.get(&self.key(name))?).ok()
    }

    /// Stores a document, or removes it. With `unchanged`, it refuses as `ResourceConflict` if a document whose name
    /// begins like that has changed since `function` was read. So only one of two requests at the same moment succeeds.
    pub(super) async fn set(
        &self,
        api: &Arc<Api>,
        request: &LambdaRequest,
        function: &Function,
        name: &str,
        document: Option<&Value>,
        unchanged: Option<&str>,
    ) -> Result<(), LambdaError> {
        let expected = unchanged.map(|scope| ExpectedAnnotations::select(&function.annotations, &self.key(scope)));
        let changes = BTreeMap::from([(self.key(name), document.map(ToString::to_string))]);
        let command = Command::Annotate { name: function.name.clone(), changes, expected };
        api.change(request.change_id(1), command).await.map(drop).map_err(to_lambda_error)
    }
}
