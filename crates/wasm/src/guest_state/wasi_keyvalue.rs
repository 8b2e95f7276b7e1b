//! `wasi:keyvalue` in the two drafts that guests use. The second one has other types in lists, and compare-and-swap.

use onrush_kv::StoreError;
use onrush_types::Code;
use wasmtime::{
    StoreContextMut,
    component::{ComponentType, Linker, LinkerInstance, Lower, Resource, ResourceType},
};

use super::{
    Bucket,
    compare_and_swap::{CompareAndSwap, SwapError},
    interface::{Interface, InterfaceError},
};
use crate::host::Host;

const FIRST_DRAFT: &str = "0.2.0-draft";
const SECOND_DRAFT: &str = "0.2.0-draft2";

/// The errors that the interface defines.
#[derive(ComponentType, Lower)]
#[component(variant)]
enum KeyvalueError {
    #[component(name = "no-such-store")]
    #[allow(dead_code, reason = "a store exists as soon as a function may use it")]
    NoSuchStore,
    #[component(name = "access-denied")]
    AccessDenied,
    #[component(name = "other")]
    Other(String),
}

impl From<StoreError> for KeyvalueError {
    fn from(error: StoreError) -> Self {
        if error.code() == Code::Forbidden { Self::AccessDenied } else { Self::Other(error.to_string()) }
    }
}

impl InterfaceError for KeyvalueError {
    fn convert(error: StoreError) -> Self {
        error.into()
    }
}

/// Why a compare-and-swap had no effect.
#[derive(ComponentType, Lower)]
#[component(variant)]
enum CasError {
    #[component(name = "store-error")]
    StoreError(KeyvalueError),
    /// For the next attempt.
    #[component(name = "cas-failed")]
    CasFailed(Resource<CompareAndSwap>),
}

pub(super) fn add_to_linker(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    add_first_draft(linker)?;
    add_second_draft(linker)
}

fn add_first_draft(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let mut store = interface(linker, "store", FIRST_DRAFT)?;
    store.add_open("open")?;
    store.add_bucket("bucket")?;
    store.add("[method]bucket.list-keys", |host, (bucket, cursor): (Resource<Bucket>, Option<u64>)| {
        Ok(host.bucket(&bucket)?.list_numbered(cursor))
    })?;
    let mut atomics = interface(linker, "atomics", FIRST_DRAFT)?;
    atomics.add_write("increment", |host, (bucket, key, delta): (Resource<Bucket>, String, u64)| {
        Ok(host.bucket(&bucket)?.increment_unsigned(key, delta))
    })?;
    let mut batch = interface(linker, "batch", FIRST_DRAFT)?;
    batch.add("get-many", |host, (bucket, keys): (Resource<Bucket>, Vec<String>)| {
        Ok(get_pairs(host.bucket(&bucket)?, keys))
    })?;
    add_batch_writes(&mut batch)
}

fn add_second_draft(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let mut store = interface(linker, "store", SECOND_DRAFT)?;
    store.add_open("open")?;
    store.add_bucket("bucket")?;
    store.add("[method]bucket.list-keys", |host, (bucket, cursor): (Resource<Bucket>, Option<String>)| {
        Ok(host.bucket(&bucket)?.list(cursor))
    })?;
    let mut atomics = interface(linker, "atomics", SECOND_DRAFT)?;
    atomics.add_write("increment", |host, (bucket, key, delta): (Resource<Bucket>, String, i64)| {
        Ok(host.bucket(&bucket)?.increment(key, delta))
    })?;
    atomics.add("[method]cas.current", |host, (cas,): (Resource<CompareAndSwap>,)| {
        Ok(host.table().get(&cas)?.current())
    })?;
    add_compare_and_swap(&mut atomics.linker)?;
    let mut batch = interface(linker, "batch", SECOND_DRAFT)?;
    batch.add("get-many", |host, (bucket, keys): (Resource<Bucket>, Vec<String>)| {
        Ok(host.bucket(&bucket)?.get_many(keys))
    })?;
    add_batch_writes(&mut batch)
}

fn interface<'a>(
    linker: &'a mut Linker<Host>,
    name: &str,
    draft: &str,
) -> wasmtime::Result<Interface<'a, KeyvalueError>> {
    Interface::new(linker, &format!("wasi:keyvalue/{name}@{draft}"))
}

fn add_batch_writes(batch: &mut Interface<'_, KeyvalueError>) -> wasmtime::Result<()> {
    batch.add_write("set-many", |host, (bucket, values): (Resource<Bucket>, Vec<(String, Vec<u8>)>)| {
        Ok(host.bucket(&bucket)?.set_many(values))
    })?;
    batch.add_write("delete-many", |host, (bucket, keys): (Resource<Bucket>, Vec<String>)| {
        Ok(host.bucket(&bucket)?.delete_many(keys))
    })
}

/// The functions that create a resource after they have waited for the store.
fn add_compare_and_swap(atomics: &mut LinkerInstance<'_, Host>) -> wasmtime::Result<()> {
    atomics.resource("cas", ResourceType::host::<CompareAndSwap>(), |mut store, cas| {
        store.data_mut().table().delete(Resource::<CompareAndSwap>::new_own(cas))?;
        Ok(())
    })?;
    atomics.func_wrap_async(
        "[static]cas.new",
        |mut store: StoreContextMut<'_, Host>, (bucket, key): (Resource<Bucket>, String)| {
            Box::new(async move {
                let bucket = store.data_mut().bucket(&bucket)?;
                let cas = match CompareAndSwap::begin(bucket, key).await {
                    Ok(cas) => Ok(store.data_mut().table().push(cas)?),
                    Err(error) => Err(KeyvalueError::from(error)),
                };
                Ok((cas,))
            })
        },
    )?;
    atomics.func_wrap_async(
        "swap",
        |mut store: StoreContextMut<'_, Host>, (cas, value): (Resource<CompareAndSwap>, Vec<u8>)| {
            Box::new(async move {
                store.data().begin_effect()?;
                let cas = store.data_mut().table().delete(cas)?;
                let swapped = match cas.swap(value).await {
                    Ok(()) => Ok(()),
                    Err(SwapError::Changed(next)) => Err(CasError::CasFailed(store.data_mut().table().push(next)?)),
                    Err(SwapError::Failed(error)) => Err(CasError::StoreError(error.into())),
                };
                Ok((swapped,))
            })
        },
    )
}

/// A pair in a list of the first draft; none if the key does not exist.
type ListedPair = Option<(String, Vec<u8>)>;

async fn get_pairs(bucket: Bucket, keys: Vec<String>) -> Result<Vec<ListedPair>, StoreError> {
    let values = bucket.get_many(keys).await?;
    Ok(values.into_iter().map(|(key, value)| value.map(|value| (key, value))).collect())
}
