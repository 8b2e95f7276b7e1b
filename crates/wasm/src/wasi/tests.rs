use wasmtime::{
    Store,
    component::{Component, InstancePre},
};
use wasmtime_wasi::{WasiCtxBuilder, p1::WasiP1Ctx};
use wit_component::{ComponentEncoder, IndexType, StringEncoding};
use wit_parser::{ManglingAndAbi, Resolve, WorldId};

use super::*;
use crate::engines::{InterruptMethod, World, compiler_engine};

/// The definition of WASI that wasmtime implements, and a world that imports all of it and exports `run`.
fn command_world(world: World) -> (Resolve, WorldId, String) {
    let options = ["--locked", "--filter-platform=host-tuple"].map(str::to_owned);
    let metadata = cargo_metadata::MetadataCommand::new().other_options(options).exec().unwrap();
    let package = metadata.packages.iter().find(|package| package.name == "wasmtime-wasi").unwrap();
    let folder = match world {
        World::P2 => "src/p2/wit",
        World::P3 => "src/p3/wit",
    };
    let mut resolve = Resolve::new();
    resolve.push_dir(package.manifest_path.with_file_name(folder)).unwrap();

    let cli = resolve.package_names.keys().find(|name| name.name == "cli").unwrap();
    let version = cli.version.as_ref().unwrap().to_string();
    let text = format!(
        "package test:guest; world guest {{ include wasi:cli/imports@{version}; export run: func() -> list<u8>; }}"
    );
    let package = resolve.push_str("guest.wit", &text).unwrap();
    let id = resolve.select_world(&[package], None).unwrap();
    (resolve, id, version)
}

fn link(world: World, resolve: &Resolve, id: WorldId, mut module: Vec<u8>) -> InstancePre<WasiP1Ctx> {
    wit_component::embed_component_metadata(&mut module, resolve, id, StringEncoding::UTF8, false).unwrap();
    let bytes = ComponentEncoder::default().module(&module).unwrap().encode().unwrap();
    let engine = compiler_engine(world, InterruptMethod::Epochs).unwrap();
    let mut linker = Linker::new(&engine);
    add_p2_to_linker(&mut linker).unwrap();
    if world == World::P3 {
        add_p3_to_linker(&mut linker).unwrap();
    }
    linker.instantiate_pre(&Component::new(&engine, bytes).unwrap()).unwrap()
}

#[test]
fn a_component_that_imports_every_function_is_linked() {
    for world in [World::P2, World::P3] {
        let (resolve, id, _) = command_world(world);
        let module = wit_component::dummy_module(&resolve, id, ManglingAndAbi::Standard32, IndexType::I32);

        let linked = link(world, &resolve, id, module);

        let component = linked.component().component_type();
        let imports: Vec<_> = component.imports(linked.engine()).map(|(name, _)| name).collect();
        for package in ["wasi:filesystem/", "wasi:sockets/"] {
            assert!(imports.iter().any(|name| name.starts_with(package)), "{imports:?}");
        }
    }
}

#[tokio::test]
async fn a_guest_gets_no_directory_and_no_socket() {
    // For each socket, the result is the error `access-denied`. The list of directories has the length 0.
    let p2 = (
        World::P2,
        [("tcp-create-socket", "create-tcp-socket"), ("udp-create-socket", "create-udp-socket")],
        [1, 1, 1, 1, 0],
    );
    let p3 =
        (World::P3, [("types", "[static]tcp-socket.create"), ("types", "[static]udp-socket.create")], [1, 0, 1, 0, 0]);
    for (world, [(tcp_interface, create_tcp), (udp_interface, create_udp)], expected) in [p2, p3] {
        let (resolve, id, version) = command_world(world);
        let module = format!(
            r#"(module
                (import "wasi:sockets/{tcp_interface}@{version}" "{create_tcp}" (func $tcp (param i32 i32)))
                (import "wasi:sockets/{udp_interface}@{version}" "{create_udp}" (func $udp (param i32 i32)))
                (import "wasi:filesystem/preopens@{version}" "get-directories" (func $directories (param i32)))
                (memory (export "memory") 1)
                (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 1024))
                (func (export "run") (result i32)
                    (memory.fill (i32.const 100) (i32.const 255) (i32.const 60))
                    (call $tcp (i32.const 0) (i32.const 100))
                    (call $udp (i32.const 0) (i32.const 120))
                    (call $directories (i32.const 140))
                    (i32.store (i32.const 0) (i32.const 100))
                    (i32.store (i32.const 4) (i32.const 60))
                    (i32.const 0)))"#
        );
        let linked = link(world, &resolve, id, wat::parse_str(module).unwrap());
        // Not even a context that allows sockets gives one.
        let context = WasiCtxBuilder::new().allow_tcp(true).allow_udp(true).build_p1();
        let mut store = Store::new(linked.engine(), context);
        store.set_epoch_deadline(1);

        let instance = linked.instantiate_async(&mut store).await.unwrap();
        let run = instance.get_typed_func::<(), (Vec<u8>,)>(&mut store, "run").unwrap();
        let (results,) = run.call_async(&mut store, ()).await.unwrap();

        assert_eq!([0, 4, 20, 24, 44].map(|offset| results[offset]), expected, "{world:?}");
    }
}
