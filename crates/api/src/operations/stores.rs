//! Operations on stores, where functions keep keys and objects. `onrush-kv` and `onrush-store-api` have the rules; this
//! module adds permissions, limits and the audit log.

use std::{sync::Arc, time::Duration};

use http::{Method, Request, Response};
use onrush_invoke::Body;
use onrush_kv::{Change, Consistency, Entry, Key, KeyPage, KeyRange, StoreUsage, Write, Written};
use onrush_store_api::{StateAccess, StoreScope, answer, read_value};
use onrush_types::{Code, DEFAULT_NAMESPACE, Label, StoreName};
use tokio::time::timeout;

use super::{acquire_permit, idle_limit::limit_idle};
use crate::{
    Api, ApiError, Operation,
    audit::{self, AuditedChange},
    parse,
};

/// How long a client may take to send a value.
const VALUE_TIMEOUT: Duration = Duration::from_secs(30);

/// What a request over HTTP is about.
#[derive(Debug)]
pub(crate) struct StoreTarget {
    pub(crate) kind: StoreKind,
    /// `NAME[.NAMESPACE]`
    pub(crate) store: String,
    /// Empty if the request is about the whole store.
    pub(crate) key: String,
}

/// What a store contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoreKind {
    Keys,
    Objects,
}

impl StoreTarget {
    /// The name of a request's change in the audit log; none if it only reads.
    fn change(&self, method: &Method) -> Option<&'static str> {
        match (self.kind, method.as_str()) {
            (_, "GET" | "HEAD") => None,
            (StoreKind::Keys, "PUT") => Some("key set"),
            (StoreKind::Keys, "POST") if self.key.is_empty() => Some("key atomic"),
            (StoreKind::Keys, "POST") => Some("key add"),
            (StoreKind::Keys, _) => Some("key delete"),
            (StoreKind::Objects, "PUT") => Some("object put"),
            (StoreKind::Objects, "POST") => Some("object sign"),
            (StoreKind::Objects, _) => Some("object delete"),
        }
    }
}

impl Api {
    /// Answers a request over the HTTP interface that functions use too.
    pub(crate) async fn answer_store_request(
        self: &Arc<Self>,
        target: StoreTarget,
        request: Request<Body>,
    ) -> Result<Response<Body>, ApiError> {
        let namespace = parse::namespace(DEFAULT_NAMESPACE)?;
        let access = StateAccess { state: self.deps.state.clone(), namespace, scope: StoreScope::All };
        let store = access.store(&target.store)?;
        let Some(change) = target.change(request.method()) else {
            self.allow(Some(&store.namespace), Operation::ReadStores)?;
            return Ok(answer(&access, request).await);
        };
        self.allow_write(change, &store, &target.key)?;
        let is_upload = target.kind == StoreKind::Objects && request.method() == Method::PUT;
        let (request, permit) = if is_upload {
            let idle = self.config.upload_idle;
            (request.map(|body| limit_idle(body, idle)), acquire_permit(&self.object_uploads, "uploads of objects")?)
        } else {
            (receive_value(request).await?, acquire_permit(&self.store_writes, "writes to stores")?)
        };
        let work = async move {
            let response = answer(&access, request).await;
            if let Some(code) = response.extensions().get::<Code>() {
                audit::set_refusal(*code);
            }
            Ok(response)
        };
        self.run_while_awaited(permit, work).await
    }

    /// The value of a key.
    pub(crate) async fn stored_entry(
        &self,
        store: &StoreName,
        key: &Key,
        consistency: Consistency,
    ) -> Result<Entry, ApiError> {
        self.allow(Some(&store.namespace), Operation::ReadStores)?;
        let found = self.deps.state.keys.get(store, std::slice::from_ref(key), consistency).await?;
        found.into_iter().next().flatten().ok_or_else(|| {
            let why = format!("store {store} has no key {key:?}; `onrush kv list` shows those there are");
            ApiError::new(Code::NotFound, why)
        })
    }

    /// Some keys of a store, in order.
    pub(crate) async fn stored_keys(
        &self,
        store: &StoreName,
        range: &KeyRange,
        consistency: Consistency,
    ) -> Result<KeyPage, ApiError> {
        self.allow(Some(&store.namespace), Operation::ReadStores)?;
        Ok(self.deps.state.keys.list(store, range, consistency).await?)
    }

    /// Changes a key.
    pub(crate) async fn write_key(self: &Arc<Self>, store: StoreName, write: Write) -> Result<Written, ApiError> {
        let change = match write.change {
            Change::Set { .. } | Change::SetReference { .. } => "key set",
            Change::Add { .. } => "key add",
            Change::Delete => "key delete",
            Change::Check { .. } => "key atomic",
        };
        self.allow_write(change, &store, write.key.as_str())?;
        let keys = Arc::clone(&self.deps.state.keys);
        let permit = acquire_permit(&self.store_writes, "writes to stores")?;
        self.run_while_awaited(permit, async move { Ok(keys.write(&store, vec![write]).await?) }).await
    }

    /// Key-value stores of one namespace, or of all that the caller may read, by name.
    pub(crate) async fn stores(&self, namespace: Option<&Label>) -> Result<Vec<StoreUsage>, ApiError> {
        self.allow_list(namespace, Operation::ReadStores)?;
        let mut stores = self.deps.state.keys.stores(namespace).await?;
        stores.retain(|store| self.may(Some(&store.name.namespace), Operation::ReadStores));
        stores.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Ok(stores)
    }

    /// Refuses if the caller may not change a store. The audit log contains the change in any case, without its value.
    fn allow_write(&self, change: &'static str, store: &StoreName, key: &str) -> Result<(), ApiError> {
        let StoreName { namespace, name } = store;
        audit::about(AuditedChange::new(change, format_args!("{namespace}/{name}/{key}"), None));
        self.allow(Some(namespace), Operation::ChangeStore)
    }
}

/// Reads the value before the change begins, so that a slow client does not take the place of other changes.
async fn receive_value(request: Request<Body>) -> Result<Request<Body>, ApiError> {
    let (head, body) = request.into_parts();
    if !matches!(head.method, Method::PUT | Method::POST) {
        return Ok(Request::from_parts(head, Body::empty()));
    }
    let value = timeout(VALUE_TIMEOUT, read_value(body)).await;
    let value =
        value.map_err(|_| ApiError::bad_request(format!("the value was not complete within {VALUE_TIMEOUT:?}")))??;
    Ok(Request::from_parts(head, Body::whole(value)))
}
