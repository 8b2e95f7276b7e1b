//! Spin's interfaces for key-value stores: a synchronous one, and since Spin 4 an asynchronous one.

use onrush_kv::StoreError;
use onrush_types::Code;
use wasmtime::component::{Accessor, ComponentType, FutureReader, Lift, Linker, Lower, Resource, StreamReader};

use super::{
    Bucket,
    interface::{Interface, InterfaceError},
};
use crate::{engines::World, host::Host};

/// The interface since Spin 2.
const SYNCHRONOUS_NAME: &str = "fermyon:spin/key-value@2.0.0";

/// The interface since Spin 4. Only the engine for WASI 0.3 supports its asynchronous functions.
const ASYNCHRONOUS_NAME: &str = "spin:key-value/key-value@3.0.0";

/// The errors that the interfaces define.
#[derive(ComponentType, Lift, Lower)]
#[component(variant)]
enum SpinStoreError {
    #[component(name = "store-table-full")]
    #[allow(dead_code, reason = "open stores count as handles, whose limit ends the call")]
    StoreTableFull,
    #[component(name = "no-such-store")]
    #[allow(dead_code, reason = "a store exists as soon as a function may use it")]
    NoSuchStore,
    #[component(name = "access-denied")]
    AccessDenied,
    #[component(name = "other")]
    Other(String),
}

impl From<StoreError> for SpinStoreError {
    fn from(error: StoreError) -> Self {
        if error.code() == Code::Forbidden { Self::AccessDenied } else { Self::Other(error.to_string()) }
    }
}

impl InterfaceError for SpinStoreError {
    fn convert(error: StoreError) -> Self {
        error.into()
    }
}

pub(super) fn add_to_linker(linker: &mut Linker<Host>, world: World) -> wasmtime::Result<()> {
    let mut synchronous = Interface::<SpinStoreError>::new(linker, SYNCHRONOUS_NAME)?;
    synchronous.add_bucket("store")?;
    synchronous.add_open("[static]store.open")?;
    synchronous
        .add("[method]store.get-keys", |host, (store,): (Resource<Bucket>,)| Ok(host.bucket(&store)?.list_all()))?;
    if world == World::P3 {
        let mut asynchronous = Interface::<SpinStoreError, true>::new(linker, ASYNCHRONOUS_NAME)?;
        asynchronous.add_bucket("store")?;
        asynchronous.add_open("[static]store.open")?;
        asynchronous.linker.func_wrap_concurrent(
            "[method]store.get-keys",
            |accessor: &Accessor<Host>, (store,): (Resource<Bucket>,)| {
                Box::pin(async move { Ok((stream_keys(accessor, &store).await?,)) })
            },
        )?;
    }
    Ok(())
}

/// The keys, and whether they are complete.
type KeyStream = (StreamReader<String>, FutureReader<Result<(), SpinStoreError>>);

async fn stream_keys(accessor: &Accessor<Host>, store: &Resource<Bucket>) -> wasmtime::Result<KeyStream> {
    let bucket = accessor.with(|mut access| access.data_mut().bucket(store))?;
    let (keys, outcome) = match bucket.list_all().await {
        Ok(keys) => (keys, Ok(())),
        Err(error) => (Vec::new(), Err(SpinStoreError::from(error))),
    };
    accessor.with(|mut access| {
        let keys = StreamReader::new(&mut access, keys)?;
        let outcome = FutureReader::new(&mut access, async move { wasmtime::error::Ok(outcome) })?;
        Ok((keys, outcome))
    })
}
