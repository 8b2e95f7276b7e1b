//! Serves files to calls from the API and from other functions, which do not come through the gateway.

use std::sync::Arc;

use async_trait::async_trait;
use http::{Request, request::Parts};
use onrush_invoke::{CallTarget, Invocation, Invoke, InvokeError, LoadReport, Reached, Reply};
use onrush_types::ArtifactRef;

use crate::{Assets, FileRequest, Requester};

/// Passes on the calls that no file answers.
pub struct FileInvoke {
    /// The node's files.
    pub assets: Arc<Assets>,
    /// Runs the other calls.
    pub next: Arc<dyn Invoke>,
}

impl FileInvoke {
    fn find_archive(&self, target: &CallTarget) -> Option<(ArtifactRef, Requester)> {
        let catalog = self.assets.catalog.borrow();
        let spec = &catalog.functions.get(&target.function)?.versions.get(&target.version)?.spec;
        Some((spec.assets?, Requester::client_of(spec)))
    }
}

#[async_trait]
impl Invoke for FileInvoke {
    async fn invoke(&self, mut call: Invocation) -> Result<Reply, InvokeError> {
        let Some((archive, requester)) = self.find_archive(&call.target).filter(|_| call.event.is_none()) else {
            return self.next.invoke(call).await;
        };

        let (parts, body) = call.request.into_parts();
        let function = &call.target.function;
        let prefix = Some(forwarded_prefix(&parts));
        let request = FileRequest { function, archive, requester, parts: &parts, path: parts.uri.path(), prefix };
        let response = call.deadline.bound(self.assets.respond(request)).await;
        let response =
            response.map_err(|_| InvokeError::deadline(Reached::NotSent, "reading the file took too long"))?;
        if let Some(response) = response? {
            return Ok(Reply { response, node: Arc::clone(self.assets.node()), load: LoadReport::default() });
        }
        call.request = Request::from_parts(parts, body);
        self.next.invoke(call).await
    }
}

/// The part of the client's path that the gateway has removed, if a function passes its request on.
pub fn forwarded_prefix(parts: &Parts) -> &str {
    let prefix = parts.headers.get("x-forwarded-prefix").and_then(|prefix| prefix.to_str().ok());
    let is_path = |prefix: &&str| prefix.starts_with('/') && !prefix.starts_with("//") && !prefix.contains('\\');
    prefix.filter(is_path).unwrap_or_default().trim_end_matches('/')
}
