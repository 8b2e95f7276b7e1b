//! Functions: deploy, list, describe, remove.

use std::iter;

use bytes::Bytes;
use futures::stream;
use onrush_proto::v1::{
    DeployDone, DeployEvent, DeployRequest, DeployStep, DescribeRequest, Function, FunctionSpec, ListRequest,
    RemoveRequest, RollbackFunctionRequest, UploadHead, UploadRequest, deploy_event::Event, upload_request::Part,
};
use onrush_types::{Code, Digest, FunctionRef};
use sha2::{Digest as _, Sha256};
use tonic::Streaming;

use crate::{ApiClient, ClientError};

/// Bytes per message of an upload.
const CHUNK_BYTES: usize = 256 << 10;

impl ApiClient {
    /// Uploads a component, or with the runtime `process` a zip file, and deploys it.
    ///
    /// Zero values in `spec` stand for the defaults, not for those of the previous version. Its `digest` and `size`
    /// are replaced.
    ///
    /// # Errors
    /// [`ClientError`]; `bad_request` for code or settings that can never run.
    pub async fn deploy(
        &self,
        name: &str,
        code: impl Into<Bytes>,
        spec: FunctionSpec,
    ) -> Result<DeployDone, ClientError> {
        let (namespace, name) = split_name(name)?;
        let code: Bytes = code.into();
        let digest = Digest(Sha256::digest(&code).into());
        let spec = FunctionSpec { digest: digest.to_string(), size: code.len() as u64, ..spec };
        self.upload(code, digest, |_| {}).await?;
        let request = DeployRequest { namespace, name, spec: Some(spec), ..DeployRequest::default() };
        self.deploy_uploaded(request, |_| {}).await
    }

    /// Uploads code with this sha256. `on_sent` gets the size of each chunk.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn upload(
        &self,
        mut code: Bytes,
        digest: Digest,
        mut on_sent: impl FnMut(u64) + Send + 'static,
    ) -> Result<(), ClientError> {
        let head = Part::Head(UploadHead { digest: digest.to_string(), size: code.len() as u64 });
        // The transport takes the next message when it can send it, so this counts the bytes that were sent.
        let chunks = iter::from_fn(move || {
            if code.is_empty() {
                return None;
            }
            let size = code.len().min(CHUNK_BYTES);
            on_sent(size as u64);
            Some(Part::Data(code.split_to(size)))
        });
        let messages = iter::once(head).chain(chunks).map(|part| UploadRequest { part: Some(part) });
        self.functions().upload(stream::iter(messages)).await?;
        Ok(())
    }

    /// Deploys a version whose code is on the cluster. `on_step` gets each step as it begins.
    ///
    /// # Errors
    /// [`ClientError`]; `conflict` if the request's `expected_revision` does not hold.
    pub async fn deploy_uploaded(
        &self,
        request: DeployRequest,
        on_step: impl FnMut(DeployStep),
    ) -> Result<DeployDone, ClientError> {
        let name = format!("{}.{}", request.name, request.namespace);
        follow_deploy(&name, self.functions().deploy(request).await?.into_inner(), on_step).await
    }

    /// Deploys the code and settings of an earlier version again. `on_step` gets each step as it begins.
    ///
    /// # Errors
    /// [`ClientError`]; `conflict` if there is no previous version, or the request's `expected_revision` does not hold.
    pub async fn roll_back(
        &self,
        request: RollbackFunctionRequest,
        on_step: impl FnMut(DeployStep),
    ) -> Result<DeployDone, ClientError> {
        let name = format!("{}.{}", request.name, request.namespace);
        follow_deploy(&name, self.functions().rollback(request).await?.into_inner(), on_step).await
    }

    /// The functions of one namespace, or of all that the token may read.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn list(&self, namespace: Option<&str>) -> Result<Vec<Function>, ClientError> {
        let request =
            ListRequest { namespace: namespace.unwrap_or_default().to_owned(), fresh: false, ..Default::default() };
        Ok(self.functions().list(request).await?.into_inner().functions)
    }

    /// A function with all its versions.
    ///
    /// # Errors
    /// [`ClientError`]; `not_found` if there is no such function.
    pub async fn describe(&self, name: &str) -> Result<Function, ClientError> {
        let (namespace, name) = split_name(name)?;
        Ok(self.functions().describe(DescribeRequest { namespace, name, fresh: false }).await?.into_inner())
    }

    /// Removes a function with all its versions.
    ///
    /// # Errors
    /// [`ClientError`]; `conflict` while routes point to it.
    pub async fn remove(&self, name: &str) -> Result<(), ClientError> {
        let (namespace, name) = split_name(name)?;
        self.functions().remove(RemoveRequest { namespace, name, ..RemoveRequest::default() }).await?;
        Ok(())
    }
}

async fn follow_deploy(
    name: &str,
    mut events: Streaming<DeployEvent>,
    mut on_step: impl FnMut(DeployStep),
) -> Result<DeployDone, ClientError> {
    while let Some(event) = events.message().await? {
        match event.event {
            Some(Event::Step(step)) => on_step(step),
            Some(Event::Done(done)) => return Ok(done),
            None => {}
        }
    }
    let why = format!("the node did not report the outcome of the deploy; check it with `onrush describe {name}`");
    Err(ClientError::new(Code::OutcomeUnknown, why))
}

/// The namespace and the name in `NAME[.NAMESPACE]`. A version is refused: removing `a@1` must not remove all of them.
fn split_name(text: &str) -> Result<(String, String), ClientError> {
    if text.contains('@') {
        return Err(ClientError::InvalidArgument(format!("invalid function {text:?}: expected a name without @")));
    }
    let function = text.parse::<FunctionRef>().map_err(ClientError::invalid_argument)?.function;
    Ok((function.namespace.to_string(), function.name.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_a_namespace_and_no_version() {
        assert_eq!(split_name("a").unwrap(), ("default".to_owned(), "a".to_owned()));
        assert_eq!(split_name("a.shop").unwrap(), ("shop".to_owned(), "a".to_owned()));
        for invalid in ["", "a@1", "a@latest", "A_b", "a.b.c"] {
            assert!(matches!(split_name(invalid), Err(ClientError::InvalidArgument(_))), "{invalid}");
        }
    }
}
