//! Links the functions of an interface to the guest's open stores. The interfaces differ in their names, in their type
//! for errors, and in whether their functions are asynchronous for the guest.

use std::{future::ready, marker::PhantomData};

use onrush_kv::StoreError;
use onrush_runtime::{StepEnd, StepName};
use onrush_stats::StepKind;
use wasmtime::{
    StoreContextMut,
    component::{Accessor, ComponentNamedList, Lift, Linker, LinkerInstance, Lower, Resource, ResourceType},
};

use super::Bucket;
use crate::host::{GuestStep, Host};

/// The type of an interface's errors.
pub(super) trait InterfaceError: Lower + 'static {
    fn convert(error: StoreError) -> Self;
}

impl InterfaceError for String {
    fn convert(error: StoreError) -> Self {
        error.to_string()
    }
}

/// An interface whose errors have the type `E`.
///
/// With `IS_ASYNC`, the functions are asynchronous for the guest. Only the engine for WASI 0.3 supports that. With a
/// field in its place, each function would be compiled in both forms.
pub(super) struct Interface<'a, E, const IS_ASYNC: bool = false> {
    pub(super) linker: LinkerInstance<'a, Host>,
    kind: StepKind,
    error: PhantomData<E>,
}

impl<'a, E: InterfaceError, const IS_ASYNC: bool> Interface<'a, E, IS_ASYNC> {
    pub(super) fn new(linker: &'a mut Linker<Host>, name: &str) -> wasmtime::Result<Self> {
        let kind = if name.starts_with("wasi:blobstore") { StepKind::Objects } else { StepKind::Keys };
        Ok(Self { linker: linker.instance(name)?, kind, error: PhantomData })
    }

    /// Adds a function that opens a store.
    pub(super) fn add_open(&mut self, name: &str) -> wasmtime::Result<()> {
        self.add(name, |host, (store,): (String,)| Ok(ready(host.open_bucket(&store)?)))
    }

    /// Adds the resource for open stores, with the methods that all interfaces have.
    pub(super) fn add_bucket(&mut self, resource: &str) -> wasmtime::Result<()> {
        self.linker.resource(resource, ResourceType::host::<Bucket>(), |mut store, bucket| {
            store.data_mut().table().delete(Resource::<Bucket>::new_own(bucket))?;
            Ok(())
        })?;
        self.add(&format!("[method]{resource}.get"), |host, (bucket, key): (Resource<Bucket>, String)| {
            Ok(host.bucket(&bucket)?.get(key))
        })?;
        self.add_write(
            &format!("[method]{resource}.set"),
            |host, (bucket, key, value): (Resource<Bucket>, String, Vec<u8>)| Ok(host.bucket(&bucket)?.set(key, value)),
        )?;
        self.add_write(&format!("[method]{resource}.delete"), |host, (bucket, key): (Resource<Bucket>, String)| {
            Ok(host.bucket(&bucket)?.delete(key))
        })?;
        self.add(&format!("[method]{resource}.exists"), |host, (bucket, key): (Resource<Bucket>, String)| {
            Ok(host.bucket(&bucket)?.exists(key))
        })
    }

    /// Adds a function that changes a store. It traps in a call that is stopped.
    pub(super) fn add_write<P, R, F>(
        &mut self,
        name: &str,
        begin: impl Fn(&mut Host, P) -> wasmtime::Result<F> + Send + Sync + 'static,
    ) -> wasmtime::Result<()>
    where
        P: ComponentNamedList + Lift + 'static,
        R: Lower + 'static,
        F: Future<Output = Result<R, StoreError>> + Send + 'static,
    {
        self.add(name, move |host: &mut Host, arguments: P| {
            host.begin_effect()?;
            begin(host, arguments)
        })
    }

    /// Adds a function. `begin` has access to the guest's resources and starts the operation, for which the guest then
    /// waits without blocking a thread.
    pub(super) fn add<P, R, F>(
        &mut self,
        name: &str,
        begin: impl Fn(&mut Host, P) -> wasmtime::Result<F> + Send + Sync + 'static,
    ) -> wasmtime::Result<()>
    where
        P: ComponentNamedList + Lift + 'static,
        R: Lower + 'static,
        F: Future<Output = Result<R, StoreError>> + Send + 'static,
    {
        // Without the `[method]bucket.` before it.
        let step = StepName::of_interface(self.kind, name.rsplit('.').next().unwrap_or(name).into());
        let begin = move |host: &mut Host, arguments: P| Ok((begin(host, arguments)?, host.start_step(step.clone())));
        if IS_ASYNC {
            return self.linker.func_wrap_concurrent(name, move |accessor: &Accessor<Host>, arguments: P| {
                let operation = accessor.with(|mut access| begin(access.data_mut(), arguments));
                Box::pin(finish::<E, R, F>(operation))
            });
        }
        self.linker.func_wrap_async(name, move |mut store: StoreContextMut<'_, Host>, arguments: P| {
            Box::new(finish::<E, R, F>(begin(store.data_mut(), arguments)))
        })
    }
}

/// Waits for an operation. An error that the guest cannot handle ends the call.
async fn finish<E, R, F>(operation: wasmtime::Result<(F, GuestStep)>) -> wasmtime::Result<(Result<R, E>,)>
where
    E: InterfaceError,
    F: Future<Output = Result<R, StoreError>>,
{
    let (operation, step) = operation?;
    let result = operation.await;
    step.finish(result.as_ref().map_or_else(|error| StepEnd::Error(error.code()), |_| StepEnd::Done));
    Ok((result.map_err(E::convert),))
}
