//! `wasi:blobstore` over the cluster's objects. A container is an object store, so it exists as soon as the function
//! may use it.

use std::{future::ready, sync::Arc};

use onrush_kv::StoreError;
use wasmtime::{
    StoreContextMut,
    component::{ComponentType, Lift, Linker, LinkerInstance, Lower, Resource, ResourceType},
};
use wasmtime_wasi::p2::{DynInputStream, DynOutputStream};

use super::{
    container::{Container, ObjectNames},
    incoming_value::{IncomingValue, ValueReader},
    interface::Interface,
    outgoing_value::{MAX_OUTGOING_VALUES, OutgoingValue},
};
use crate::host::Host;

#[derive(ComponentType, Lower)]
#[component(record)]
struct ContainerMetadata {
    name: String,
    /// Always 0: a store has no beginning.
    #[component(name = "created-at")]
    created_at: u64,
}

#[derive(ComponentType, Lower)]
#[component(record)]
struct ObjectMetadata {
    name: String,
    container: String,
    /// In seconds since 1970.
    #[component(name = "created-at")]
    created_at: u64,
    size: u64,
}

#[derive(ComponentType, Lift)]
#[component(record)]
struct ObjectId {
    container: String,
    object: String,
}

pub(super) fn add_to_linker(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    add_outgoing_value(&mut interface(linker, "types")?)?;
    add_incoming_value(&mut interface(linker, "types")?)?;
    add_container(&mut interface(linker, "container")?)?;
    add_object_names(&mut interface(linker, "container")?)?;
    add_blobstore(&mut interface(linker, "blobstore")?)
}

/// All errors are texts.
fn interface<'a>(linker: &'a mut Linker<Host>, name: &str) -> wasmtime::Result<Interface<'a, String>> {
    Interface::new(linker, &format!("wasi:blobstore/{name}@0.2.0-draft"))
}

fn add_resource<R: Send + 'static>(linker: &mut LinkerInstance<'_, Host>, name: &str) -> wasmtime::Result<()> {
    linker.resource(name, ResourceType::host::<R>(), |mut store, resource| {
        store.data_mut().table().delete(Resource::<R>::new_own(resource))?;
        Ok(())
    })
}

fn add_outgoing_value(types: &mut Interface<'_, String>) -> wasmtime::Result<()> {
    add_resource::<OutgoingValue>(&mut types.linker, "outgoing-value")?;
    types.linker.func_wrap(
        "[static]outgoing-value.new-outgoing-value",
        |mut store: StoreContextMut<'_, Host>, (): ()| {
            let slots = store.data_mut().outgoing_values();
            if Arc::strong_count(&slots) > MAX_OUTGOING_VALUES + 1 {
                let message = format!("the guest writes more than {MAX_OUTGOING_VALUES} objects at the same time");
                return Err(wasmtime::Error::msg(message));
            }
            Ok((store.data_mut().table().push(OutgoingValue::new(slots))?,))
        },
    )?;
    types.linker.func_wrap(
        "[method]outgoing-value.outgoing-value-write-body",
        |mut store: StoreContextMut<'_, Host>, (value,): (Resource<OutgoingValue>,)| {
            let table = store.data_mut().table();
            let stream: Result<Resource<DynOutputStream>, ()> = match table.get_mut(&value)?.take_writer() {
                Some(writer) => Ok(table.push_child(Box::new(writer) as DynOutputStream, &value)?),
                None => Err(()),
            };
            Ok((stream,))
        },
    )?;
    types.add_write("[static]outgoing-value.finish", |host, (value,): (Resource<OutgoingValue>,)| {
        Ok(host.table().delete(value)?.finish())
    })
}

fn add_incoming_value(types: &mut Interface<'_, String>) -> wasmtime::Result<()> {
    add_resource::<IncomingValue>(&mut types.linker, "incoming-value")?;
    types.linker.func_wrap(
        "[method]incoming-value.size",
        |mut store: StoreContextMut<'_, Host>, (value,): (Resource<IncomingValue>,)| {
            Ok((store.data_mut().table().get(&value)?.size(),))
        },
    )?;
    types.add("[static]incoming-value.incoming-value-consume-sync", |host, (value,): (Resource<IncomingValue>,)| {
        Ok(host.table().delete(value)?.read_whole())
    })?;
    types.linker.func_wrap_async(
        "[static]incoming-value.incoming-value-consume-async",
        |mut store: StoreContextMut<'_, Host>, (value,): (Resource<IncomingValue>,)| {
            Box::new(async move {
                let value = store.data_mut().table().delete(value)?;
                let stream: Result<Resource<DynInputStream>, String> = match value.open().await {
                    Ok(body) => {
                        let reader = Box::new(ValueReader::new(body)) as DynInputStream;
                        Ok(store.data_mut().table().push(reader)?)
                    }
                    Err(error) => Err(error.to_string()),
                };
                Ok((stream,))
            })
        },
    )
}

fn add_container(containers: &mut Interface<'_, String>) -> wasmtime::Result<()> {
    add_resource::<Container>(&mut containers.linker, "container")?;
    containers.add("[method]container.name", |host, (container,): (Resource<Container>,)| {
        Ok(ready(Ok::<_, StoreError>(host.container(&container)?.name())))
    })?;
    containers.add("[method]container.info", |host, (container,): (Resource<Container>,)| {
        let name = host.container(&container)?.name();
        Ok(ready(Ok::<_, StoreError>(ContainerMetadata { name, created_at: 0 })))
    })?;
    add_get_data(&mut containers.linker)?;
    containers.add_write(
        "[method]container.write-data",
        |host, (container, key, value): (Resource<Container>, String, Resource<OutgoingValue>)| {
            let container = host.container(&container)?;
            Ok(ready(host.table().get_mut(&value)?.store_as(&container, &key)))
        },
    )?;
    containers.add_write(
        "[method]container.delete-object",
        |host, (container, key): (Resource<Container>, String)| {
            Ok(host.container(&container)?.delete_objects(vec![key]))
        },
    )?;
    containers.add_write(
        "[method]container.delete-objects",
        |host, (container, keys): (Resource<Container>, Vec<String>)| {
            Ok(host.container(&container)?.delete_objects(keys))
        },
    )?;
    containers.add("[method]container.has-object", |host, (container, key): (Resource<Container>, String)| {
        Ok(host.container(&container)?.has_object(key))
    })?;
    containers.add("[method]container.object-info", |host, (container, key): (Resource<Container>, String)| {
        Ok(describe_object(host.container(&container)?, key))
    })?;
    containers.add_write("[method]container.clear", |host, (container,): (Resource<Container>,)| {
        Ok(host.container(&container)?.clear())
    })
}

/// Creates a resource after it has waited for the store.
fn add_get_data(linker: &mut LinkerInstance<'_, Host>) -> wasmtime::Result<()> {
    linker.func_wrap_async(
        "[method]container.get-data",
        |mut store: StoreContextMut<'_, Host>,
         (container, key, start, end): (Resource<Container>, String, u64, u64)| {
            Box::new(async move {
                let container = store.data_mut().container(&container)?;
                let value: Result<Resource<IncomingValue>, String> = match container.get_data(key, start, end).await {
                    Ok(value) => Ok(store.data_mut().table().push(value)?),
                    Err(error) => Err(error.to_string()),
                };
                Ok((value,))
            })
        },
    )
}

async fn describe_object(container: Container, name: String) -> Result<ObjectMetadata, StoreError> {
    let object = container.find(&name).await?;
    let created_at = object.modified_ms / 1_000;
    Ok(ObjectMetadata { name, container: container.name(), created_at, size: object.size })
}

fn add_object_names(containers: &mut Interface<'_, String>) -> wasmtime::Result<()> {
    add_resource::<ObjectNames>(&mut containers.linker, "stream-object-names")?;
    containers.add("[method]container.list-objects", |host, (container,): (Resource<Container>,)| {
        let names = ObjectNames::new(host.container(&container)?);
        Ok(ready(Ok::<_, StoreError>(host.table().push(names)?)))
    })?;
    containers.add(
        "[method]stream-object-names.read-stream-object-names",
        |host, (names, count): (Resource<ObjectNames>, u64)| Ok(host.table().get(&names)?.clone().read(count)),
    )?;
    containers.add(
        "[method]stream-object-names.skip-stream-object-names",
        |host, (names, count): (Resource<ObjectNames>, u64)| Ok(host.table().get(&names)?.clone().skip(count)),
    )
}

fn add_blobstore(blobstore: &mut Interface<'_, String>) -> wasmtime::Result<()> {
    for name in ["create-container", "get-container"] {
        blobstore.add(name, |host, (name,): (String,)| {
            let container = match host.open_container(&name) {
                Ok(container) => Ok(host.table().push(container)?),
                Err(error) => Err(error),
            };
            Ok(ready(container))
        })?;
    }
    blobstore.add_write("delete-container", |host, (name,): (String,)| {
        let container = host.open_container(&name);
        Ok(async move { container?.clear().await })
    })?;
    blobstore.add("container-exists", |host, (name,): (String,)| {
        Ok(ready(host.open_container(&name).map(|_container| true)))
    })?;
    blobstore.add_write("copy-object", |host, (source, target): (ObjectId, ObjectId)| {
        let containers = (host.open_container(&source.container), host.open_container(&target.container));
        Ok(async move { containers.0?.copy(source.object, containers.1?, target.object).await })
    })?;
    blobstore.add_write("move-object", |host, (source, target): (ObjectId, ObjectId)| {
        let containers = (host.open_container(&source.container), host.open_container(&target.container));
        Ok(async move { containers.0?.rename(source.object, containers.1?, target.object).await })
    })
}
