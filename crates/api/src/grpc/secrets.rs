//! `onrush.v1.Secrets`.

use onrush_proto::v1::{
    ListSecretsReply, ListSecretsRequest, RemoveSecretReply, RemoveSecretRequest, SetSecretReply, SetSecretRequest,
    secrets_server::Secrets,
};
use tonic::{Request, Response, Status};

use super::{GrpcService, paging::PageRequest};
use crate::{convert, parse};

#[async_trait::async_trait]
impl Secrets for GrpcService {
    async fn set(&self, request: Request<SetSecretRequest>) -> Result<Response<SetSecretReply>, Status> {
        let (revision, laggards) = self.0.set_secret(convert::secret_request(&request.into_inner())?).await?;
        Ok(Response::new(SetSecretReply { revision: revision.0, laggards }))
    }

    async fn list(&self, request: Request<ListSecretsRequest>) -> Result<Response<ListSecretsReply>, Status> {
        let ListSecretsRequest { namespace, fresh, page_size, page_token } = request.into_inner();
        let namespace = (!namespace.is_empty()).then(|| parse::namespace(&namespace)).transpose()?;
        let secrets = self.0.secrets(namespace, fresh).await?;
        let (secrets, next_page_token) = PageRequest { page_size, page_token }.select(
            &secrets,
            |secret| (&secret.record.name.namespace, &secret.record.name.name),
            convert::secret_to_wire,
        )?;
        Ok(Response::new(ListSecretsReply { secrets, next_page_token }))
    }

    async fn remove(&self, request: Request<RemoveSecretRequest>) -> Result<Response<RemoveSecretReply>, Status> {
        let RemoveSecretRequest { namespace, name, request_id } = request.into_inner();
        let name = parse::secret_name(&namespace, &name)?;
        let request = parse::request_id(&request_id)?;
        Ok(Response::new(RemoveSecretReply { revision: self.0.remove_secret(name, request).await?.0 }))
    }
}
