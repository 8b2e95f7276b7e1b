//! Two misuses of `wasi:http@0.2` that wasmtime refuses, and that deployed components rely on.

use std::mem;

use wasmtime::{
    StoreContextMut,
    component::{Linker, Resource, ResourceTable},
};
use wasmtime_wasi_http::{
    WasiHttpView as _,
    p2::{
        bindings::http::types::{HostIncomingRequest, IncomingRequest},
        body::{HostOutgoingBody, StreamContext},
    },
};

use crate::host::Host;

/// Lets a guest drop its request while it holds the request's headers. They are a copy, so nothing dangles.
pub(crate) fn add_to_linker(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let headers = |mut store: StoreContextMut<'_, Host>, (request,): (Resource<IncomingRequest>,)| {
        let mut http = store.data_mut().http();
        let child = HostIncomingRequest::headers(&mut http, request)?;
        let headers = http.table.delete(child)?;
        Ok((http.table.push(headers)?,))
    };
    linker.allow_shadowing(true);
    linker.instance("wasi:http/types@0.2.12")?.func_wrap("[method]incoming-request.headers", headers)?;
    linker.allow_shadowing(false);
    Ok(())
}

/// Takes the bodies that a guest has neither finished nor dropped. As long as they are kept, their readers see no error.
pub(crate) fn take_open_bodies(table: &mut ResourceTable) -> Vec<HostOutgoingBody> {
    let bodies = table.iter_mut().filter_map(|(_, entry)| entry.into_entry_mut().downcast_mut());
    bodies.map(|body| mem::replace(body, HostOutgoingBody::new(StreamContext::Response, None, 1, 1).0)).collect()
}
