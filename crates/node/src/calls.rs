//! Asynchronous calls: this node's part of their queue, the large bodies in its object store, and what webhooks need.

use std::sync::Arc;

use anyhow::Context as _;
use async_trait::async_trait;
use onrush_async_calls::{
    BodyName, BodyPart, BodyStore, CallQueue, CallQueueDependencies, CallbackClient, Webhooks, record::LargeBody,
};
use onrush_invoke::Body;
use onrush_kv::{Key, StoreError};
use onrush_kv_raft::{GroupHost, ReplicatedStore, StoreGroup};
use onrush_objects::EmbeddedObjects;
use onrush_store_api::{CALL_BODIES_STORE, NewObject, ObjectHeaders, ObjectInfo, ObjectName, ObjectStore};
use onrush_trust::open_secret;
use onrush_types::{Code, Label, SecretName, StoreName};

use crate::{context::NodeContext, node_base::NodeBase, store_guard::VoterDisks, workflows::build_step_observer};

/// The purpose of the derived keys that sign callbacks.
const CALLBACK_KEYS: &str = "callbacks";

/// The asynchronous calls of the cluster, as rows of a group of `host`.
pub(crate) fn build_call_queue(
    base: &NodeBase,
    context: &NodeContext,
    host: &Arc<GroupHost>,
    disks: &VoterDisks,
    objects: &Arc<EmbeddedObjects>,
) -> anyhow::Result<Arc<CallQueue>> {
    let tune = &base.settings.tune;
    let config = tune.calls.clone();
    let vault = base.vault();
    let signing_keys = move |namespace: &Label| {
        let keys = vault.derive_keys(CALLBACK_KEYS, namespace.as_str());
        keys.iter().map(|key| *key.expose()).collect::<Vec<_>>()
    };
    let egress = &tune.wasm.egress;
    let callbacks = CallbackClient::new(egress.address_rules(), egress.authorities.as_deref(), Arc::new(signing_keys))
        .map_err(anyhow::Error::msg)
        .context("[tune.wasm.egress] authorities")?;
    let parts = CallQueueDependencies {
        keys: ReplicatedStore::with_quota(Arc::clone(host), StoreGroup::Calls, config.quota()),
        // Accepted calls still finish on a low disk, which frees their space.
        accepts: disks.guard(ReplicatedStore::with_quota(Arc::clone(host), StoreGroup::Calls, config.accept_quota())),
        bodies: Some(Arc::new(ObjectBodies(objects.clone()))),
        catalog: context.catalog.clone(),
        current_catalog: Arc::clone(&context.current_catalog),
        callbacks,
        clock: Arc::clone(&context.clock),
        end_observers: vec![build_step_observer(base, context, host)],
    };
    Ok(CallQueue::new(config, parts))
}

/// The webhooks of the cluster, whose secrets are in its catalog.
pub(crate) fn build_webhooks(base: &NodeBase, context: &NodeContext, calls: &Arc<CallQueue>) -> Arc<Webhooks> {
    let vault = base.vault();
    let catalog = context.catalog.clone();
    let read_secret = move |name: &SecretName| open_secret(&vault, &catalog.borrow(), name);
    Webhooks::new(calls.clone(), Arc::new(read_secret))
}

/// Large bodies as objects.
struct ObjectBodies(Arc<dyn ObjectStore>);

#[async_trait]
impl BodyStore for ObjectBodies {
    async fn put(&self, name: &BodyName, body: Body, max_bytes: u64, expires_ms: u64) -> Result<LargeBody, StoreError> {
        let object = NewObject::new("application/octet-stream", body);
        let object = NewObject { max_bytes: Some(max_bytes), expires_ms: Some(expires_ms), ..object };
        let stored = self.0.put(&object_name(name)?, object).await?;
        Ok(LargeBody { digest: stored.digest, size: stored.size })
    }

    async fn read(&self, body: &LargeBody) -> Result<Body, StoreError> {
        // The content is found by its digest alone.
        let object = ObjectInfo {
            digest: body.digest,
            size: body.size,
            content_type: String::new(),
            headers: ObjectHeaders::default(),
            modified_ms: 0,
            expires_ms: None,
        };
        self.0.read(&object, None).await
    }

    async fn delete(&self, name: &BodyName) -> Result<(), StoreError> {
        self.0.delete(&object_name(name)?).await.map(drop)
    }
}

fn object_name(name: &BodyName) -> Result<ObjectName, StoreError> {
    let part = match name.part {
        BodyPart::Request => "request",
        BodyPart::Reply => "reply",
    };
    let store =
        CALL_BODIES_STORE.parse::<Label>().map_err(|error| StoreError::new(Code::Internal, error.to_string()))?;
    let key = format!("{}/{part}", name.id).parse::<Key>();
    let key = key.map_err(|error| StoreError::new(Code::Internal, error.to_string()))?;
    Ok(ObjectName { store: StoreName::new(name.namespace.clone(), store), key })
}

#[cfg(test)]
mod tests {
    use onrush_store_api::fake::FakeObjectStore;
    use onrush_types::InvocationId;

    use super::*;

    #[tokio::test]
    async fn bodies_are_objects_that_expire() {
        let objects = Arc::new(FakeObjectStore::default());
        let bodies = ObjectBodies(objects.clone());
        let name = BodyName { namespace: "shop".parse().unwrap(), id: InvocationId::new(), part: BodyPart::Request };
        let stored = bodies.put(&name, Body::whole("photo"), 5, u64::MAX).await.unwrap();
        let read = bodies.read(&stored).await.unwrap().collect(5).await.unwrap();
        assert_eq!(read, "photo");
        bodies.delete(&name).await.unwrap();
        assert!(objects.delete(&object_name(&name).unwrap()).await.is_ok_and(|existed| !existed));
    }
}
