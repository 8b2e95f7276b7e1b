//! The cluster's state, as functions reach it: `wasi:keyvalue`, Spin's interfaces for key-value stores,
//! `wasi:blobstore` for objects, and HTTP requests to an address that exists only inside of the node.
mod bucket; // an open key-value store
mod compare_and_swap;
mod container; // an open object store
mod incoming_value; // objects that are read
mod interface; // links functions to open stores
mod list_cursors; // cursors that are numbers
mod outgoing_value; // objects that are written
mod request_body; // bodies of requests to the HTTP interface
mod spin_key_value; // fermyon:spin/key-value and spin:key-value
mod wasi_blobstore; // a draft of wasi:blobstore
mod wasi_keyvalue; // two drafts of wasi:keyvalue

use std::sync::{Arc, Weak};

use http::{Method, Request, Response, Uri};
use http_body_util::BodyExt;
use onrush_invoke::{Body, ParentCall};
use onrush_kv::StoreError;
use onrush_runtime::Artifact;
use onrush_store_api::{ClusterState, HeldBodies, PlatformAccess, StateAccess, StoreScope};
use onrush_types::{Code, Label, RuntimeKind};
use tokio_util::task::AbortOnDropHandle;
use wasmtime::component::Linker;
use wasmtime_wasi_http::{Error as HttpError, WasiBody};

use self::request_body::GuestRequestBody;
pub(crate) use self::{bucket::Bucket, container::Container};
use crate::{egress::EgressError, engines::World, host::Host};

/// The host of [`STATE_URL`]. The domain `internal` is reserved for private use, so no public server has this name.
const STATE_HOST: &str = "state.onrush.internal";

/// The host in `connectionString` of a script's databases. Neon's driver sends each request to its path `/sql`.
const SQL_HOST: &str = "api.sql.onrush.internal";

/// The base address of the HTTP interface. The library of scripts has it too, in `runtime/env/platform.js`.
pub(crate) const STATE_URL: &str = "http://state.onrush.internal/v1";

/// The environment variable with the base address.
const STATE_URL_VARIABLE: &str = "ONRUSH_STATE_URL";

/// The access of one version to the cluster's state, or why it has none.
pub(crate) struct GuestState {
    stores: Result<StateAccess, StoreError>,
    platform: PlatformAccess,
    /// Whether the function is told the address. Each component may use its cache there; scripts know it anyway.
    has_variable: bool,
}

impl GuestState {
    /// `state` is that of the node, if it has any.
    pub(crate) fn new(artifact: &Artifact, state: Option<&ClusterState>) -> Arc<Self> {
        let handle = state.map(|state| state.platform.clone()).unwrap_or_default();
        let platform = PlatformAccess::new(handle, artifact.function.clone(), Arc::clone(&artifact.spec));
        let stores = grant_access(artifact, state);
        let has_variable = stores.is_ok() || (state.is_some() && artifact.spec.runtime != RuntimeKind::Js);
        Arc::new(Self { stores, platform, has_variable })
    }

    /// Tells the function where the HTTP interface is, unless it has set the variable itself.
    pub(crate) fn add_variable(&self, environment: &mut Vec<(String, String)>) {
        if self.has_variable && !environment.iter().any(|(name, _)| name == STATE_URL_VARIABLE) {
            environment.push((STATE_URL_VARIABLE.to_owned(), STATE_URL.to_owned()));
        }
    }

    /// What the function may use of the stores, if anything.
    pub(crate) fn access(&self) -> Option<&StateAccess> {
        self.stores.as_ref().ok()
    }

    /// Opens a key-value store.
    ///
    /// # Errors
    /// The function may not use the store.
    pub(crate) fn open(&self, name: &str) -> Result<Bucket, StoreError> {
        let access = self.stores.as_ref().map_err(StoreError::clone)?;
        Ok(Bucket::new(access.state.keys.clone(), access.store(name)?))
    }

    /// Opens an object store, for a call whose consequences have this depth.
    ///
    /// # Errors
    /// The function may not use the store, or the node has none.
    pub(crate) fn open_container(&self, name: &str, depth: u32) -> Result<Container, StoreError> {
        let access = self.stores.as_ref().map_err(StoreError::clone)?;
        let store = access.object_store(name)?;
        let missing = || StoreError::new(Code::Unavailable, "this node has no object store");
        let objects = access.state.objects.clone().ok_or_else(missing)?;
        Ok(Container::new(objects.at_depth(depth).unwrap_or(objects), store))
    }

    /// Answers an outgoing request to the HTTP interface, without a connection. `instance` lives as long as the guest.
    /// Only the call of a script has `held`.
    pub(crate) async fn answer(
        &self,
        request: Request<WasiBody>,
        instance: Weak<()>,
        parent: ParentCall,
        held: Option<Arc<HeldBodies>>,
    ) -> Result<Response<WasiBody>, EgressError> {
        let access = self.stores.as_ref().map_err(|error| EgressError::denied(error.to_string()))?;
        if let Some(response) = held.as_ref().and_then(|held| held.answer(&request)) {
            return Ok(response.map(to_wasi_body));
        }
        let mut request = request.map(|inner| Body::stream(GuestRequestBody { inner, instance }));
        if has_host(request.uri(), SQL_HOST) && request.uri().path() == "/sql" {
            *request.uri_mut() = Uri::from_static("/v1/sql");
        }
        let held = held.filter(|_| HeldBodies::is_wanted(request.headers_mut()));
        let mut response = if PlatformAccess::owns_path(request.uri().path()) {
            // In a task of its own, or quick functions that call each other would nest on one stack.
            let platform = self.platform.clone();
            let task = AbortOnDropHandle::new(tokio::spawn(async move { platform.answer(parent, request).await }));
            task.await.map_err(|_| EgressError::denied("the node is stopping"))?
        } else {
            onrush_store_api::answer(access, request).await
        };
        if let Some(held) = held {
            held.hold(&mut response, None);
        }
        Ok(response.map(to_wasi_body))
    }
}

pub(crate) fn to_wasi_body(body: Body) -> WasiBody {
    body.map_err(|error| HttpError::InternalError(Some(error.message))).boxed_unsync()
}

fn grant_access(artifact: &Artifact, state: Option<&ClusterState>) -> Result<StateAccess, StoreError> {
    // Invalid names were refused when the version was deployed.
    let stores: Vec<Label> = artifact.spec.stores.iter().filter_map(|name| name.parse().ok()).collect();
    if !artifact.spec.has_state_url() {
        let message = "the function has no `stores`, which lists the stores that it may use";
        return Err(StoreError::new(Code::Forbidden, message));
    }
    let state = state.ok_or_else(|| StoreError::new(Code::Unavailable, "this node has no stores"))?;
    let namespace = artifact.function.namespace.clone();
    Ok(StateAccess { state: state.clone(), namespace, scope: StoreScope::Listed(stores) })
}

/// Whether a request is for the HTTP interface and must not leave the node.
pub(crate) fn is_state_request(uri: &Uri) -> bool {
    has_host(uri, STATE_HOST) || has_host(uri, SQL_HOST)
}

fn has_host(uri: &Uri, name: &str) -> bool {
    uri.host().is_some_and(|host| host.eq_ignore_ascii_case(name))
}

/// Whether a request does more than computing, or reading stores, files or caches. A `GET` to another host may.
pub(crate) fn is_effect(method: &Method, uri: &Uri) -> bool {
    let Some(path) = uri.path().strip_prefix("/v1/").filter(|_| has_host(uri, STATE_HOST)) else { return true };
    match path.split('/').next() {
        Some("keys" | "objects" | "assets" | "cache") => !matches!(*method, Method::GET | Method::HEAD),
        Some("pictures" | "bodies") => false,
        _ => true,
    }
}

/// Whether a request only says that the script has called `waitUntil`, which counts as an effect.
pub(crate) fn is_wait_until_request(uri: &Uri) -> bool {
    is_state_request(uri) && uri.path() == "/v1/wait-until"
}

pub(crate) fn add_to_linker(linker: &mut Linker<Host>, world: World) -> wasmtime::Result<()> {
    wasi_keyvalue::add_to_linker(linker)?;
    wasi_blobstore::add_to_linker(linker)?;
    spin_key_value::add_to_linker(linker, world)
}

#[cfg(test)]
mod tests;
