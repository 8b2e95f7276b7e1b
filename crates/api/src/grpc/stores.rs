//! `onrush.v1.Stores`.

use onrush_kv::{Change, Condition, Entry, Write};
use onrush_proto::v1::{
    DeleteKeyReply, DeleteKeyRequest, GetKeyReply, GetKeyRequest, ListKeysReply, ListKeysRequest, ListStoresReply,
    ListStoresRequest, SetKeyReply, SetKeyRequest, stores_server::Stores,
};
use tonic::{Request, Response, Status};

use super::GrpcService;
use crate::{convert, parse};

#[async_trait::async_trait]
impl Stores for GrpcService {
    async fn get(&self, request: Request<GetKeyRequest>) -> Result<Response<GetKeyReply>, Status> {
        let GetKeyRequest { namespace, store, key, consistency } = request.into_inner();
        let store = parse::store_name(&namespace, &store)?;
        let consistency = parse::consistency(&consistency)?;
        let entry = self.0.stored_entry(&store, &parse::field("key", &key)?, consistency).await?;
        let Entry { value, revision, expires_ms, .. } = entry;
        Ok(Response::new(GetKeyReply { value, revision, expires_ms }))
    }

    async fn set(&self, request: Request<SetKeyRequest>) -> Result<Response<SetKeyReply>, Status> {
        let SetKeyRequest { namespace, store, key, value, ttl_ms, condition } = request.into_inner();
        let store = parse::store_name(&namespace, &store)?;
        let expires_ms = (ttl_ms > 0).then(|| self.0.deps.state.clock.now_ms().saturating_add(ttl_ms));
        let write = Write {
            key: parse::field("key", &key)?,
            condition: convert::condition(condition.as_ref()),
            change: Change::Set { value, expires_ms },
        };
        Ok(Response::new(SetKeyReply { revision: self.0.write_key(store, write).await?.revision }))
    }

    async fn delete(&self, request: Request<DeleteKeyRequest>) -> Result<Response<DeleteKeyReply>, Status> {
        let DeleteKeyRequest { namespace, store, key, if_revision } = request.into_inner();
        let store = parse::store_name(&namespace, &store)?;
        let condition = if_revision.map_or(Condition::None, Condition::Revision);
        let write = Write { key: parse::field("key", &key)?, condition, change: Change::Delete };
        Ok(Response::new(DeleteKeyReply { revision: self.0.write_key(store, write).await?.revision }))
    }

    async fn list(&self, request: Request<ListKeysRequest>) -> Result<Response<ListKeysReply>, Status> {
        let request = request.into_inner();
        let store = parse::store_name(&request.namespace, &request.store)?;
        let consistency = parse::consistency(&request.consistency)?;
        let page = self.0.stored_keys(&store, &convert::key_range(&request)?, consistency).await?;
        let keys = page.entries.iter().map(|(key, entry)| convert::key_to_wire(key, entry)).collect();
        Ok(Response::new(ListKeysReply { keys, more: page.has_more }))
    }

    async fn list_stores(&self, request: Request<ListStoresRequest>) -> Result<Response<ListStoresReply>, Status> {
        let ListStoresRequest { namespace } = request.into_inner();
        let namespace = (!namespace.is_empty()).then(|| parse::namespace(&namespace)).transpose()?;
        let stores = self.0.stores(namespace.as_ref()).await?.iter().map(convert::store_to_wire).collect();
        Ok(Response::new(ListStoresReply { stores }))
    }
}
