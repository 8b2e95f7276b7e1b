//! The interfaces of WASI's command world, without files and sockets.
//!
//! Components of most toolchains import files and sockets, whether they use them or not. A guest here can open neither,
//! so it never has a handle on which to call a method. These methods are linked by name alone: wasmtime's typed
//! implementations would be a large part of the build, and would put their code within reach of guests.

use wasmtime::{
    bail,
    component::{Linker, ResourceType, Val},
};
use wasmtime_wasi::{
    WasiView,
    cli::{WasiCli, WasiCliView},
    p2::{
        self,
        bindings::{cli, random, sockets},
    },
    p3,
    random::{WasiRandom, WasiRandomView},
    sockets::{WasiSockets, WasiSocketsView},
};

/// A resource that no function returns. Names of methods are separated by spaces.
struct UnavailableResource {
    interface: &'static str,
    name: &'static str,
    methods: &'static str,
    async_methods: &'static str,
}

const P2_RESOURCES: [UnavailableResource; 6] = [
    UnavailableResource {
        interface: "wasi:filesystem/types@0.2.12",
        name: "descriptor",
        methods: "read-via-stream write-via-stream append-via-stream advise sync-data get-flags get-type set-size \
                  set-times read write read-directory sync create-directory-at stat stat-at set-times-at link-at \
                  open-at readlink-at remove-directory-at rename-at symlink-at unlink-file-at is-same-object \
                  metadata-hash metadata-hash-at",
        async_methods: "",
    },
    UnavailableResource {
        interface: "wasi:filesystem/types@0.2.12",
        name: "directory-entry-stream",
        methods: "read-directory-entry",
        async_methods: "",
    },
    UnavailableResource {
        interface: "wasi:sockets/tcp@0.2.12",
        name: "tcp-socket",
        methods: "start-bind finish-bind start-connect finish-connect start-listen finish-listen accept local-address \
                  remote-address is-listening address-family set-listen-backlog-size keep-alive-enabled \
                  set-keep-alive-enabled keep-alive-idle-time set-keep-alive-idle-time keep-alive-interval \
                  set-keep-alive-interval keep-alive-count set-keep-alive-count hop-limit set-hop-limit \
                  receive-buffer-size set-receive-buffer-size send-buffer-size set-send-buffer-size subscribe shutdown",
        async_methods: "",
    },
    UnavailableResource {
        interface: "wasi:sockets/udp@0.2.12",
        name: "udp-socket",
        methods: "start-bind finish-bind stream local-address remote-address address-family unicast-hop-limit \
                  set-unicast-hop-limit receive-buffer-size set-receive-buffer-size send-buffer-size \
                  set-send-buffer-size subscribe",
        async_methods: "",
    },
    UnavailableResource {
        interface: "wasi:sockets/udp@0.2.12",
        name: "incoming-datagram-stream",
        methods: "receive subscribe",
        async_methods: "",
    },
    UnavailableResource {
        interface: "wasi:sockets/udp@0.2.12",
        name: "outgoing-datagram-stream",
        methods: "check-send send subscribe",
        async_methods: "",
    },
];

const P3_RESOURCES: [UnavailableResource; 3] = [
    UnavailableResource {
        interface: "wasi:filesystem/types@0.3.0",
        name: "descriptor",
        methods: "read-via-stream write-via-stream append-via-stream read-directory",
        async_methods: "advise sync-data get-flags get-type set-size set-times sync create-directory-at stat stat-at \
                        set-times-at link-at open-at readlink-at remove-directory-at rename-at symlink-at \
                        unlink-file-at is-same-object metadata-hash metadata-hash-at",
    },
    UnavailableResource {
        interface: "wasi:sockets/types@0.3.0",
        name: "tcp-socket",
        methods: "bind listen send receive get-local-address get-remote-address get-is-listening get-address-family \
                  set-listen-backlog-size get-keep-alive-enabled set-keep-alive-enabled get-keep-alive-idle-time \
                  set-keep-alive-idle-time get-keep-alive-interval set-keep-alive-interval get-keep-alive-count \
                  set-keep-alive-count get-hop-limit set-hop-limit get-receive-buffer-size set-receive-buffer-size \
                  get-send-buffer-size set-send-buffer-size",
        async_methods: "connect",
    },
    UnavailableResource {
        interface: "wasi:sockets/types@0.3.0",
        name: "udp-socket",
        methods: "bind connect disconnect get-local-address get-remote-address get-address-family \
                  get-unicast-hop-limit set-unicast-hop-limit get-receive-buffer-size set-receive-buffer-size \
                  get-send-buffer-size set-send-buffer-size",
        async_methods: "send receive",
    },
];

/// Adds WASI 0.2.
pub(crate) fn add_p2_to_linker<T: WasiView>(linker: &mut Linker<T>) -> wasmtime::Result<()> {
    p2::add_to_linker_proxy_interfaces_async(linker)?;
    random::insecure::add_to_linker::<T, WasiRandom>(linker, T::random)?;
    random::insecure_seed::add_to_linker::<T, WasiRandom>(linker, T::random)?;
    cli::exit::add_to_linker::<T, WasiCli>(linker, T::cli)?;
    cli::environment::add_to_linker::<T, WasiCli>(linker, T::cli)?;
    cli::terminal_input::add_to_linker::<T, WasiCli>(linker, T::cli)?;
    cli::terminal_output::add_to_linker::<T, WasiCli>(linker, T::cli)?;
    cli::terminal_stdin::add_to_linker::<T, WasiCli>(linker, T::cli)?;
    cli::terminal_stdout::add_to_linker::<T, WasiCli>(linker, T::cli)?;
    cli::terminal_stderr::add_to_linker::<T, WasiCli>(linker, T::cli)?;
    sockets::network::add_to_linker::<T, WasiSockets>(linker, &Default::default(), T::sockets)?;
    sockets::instance_network::add_to_linker::<T, WasiSockets>(linker, T::sockets)?;
    sockets::ip_name_lookup::add_to_linker::<T, WasiSockets>(linker, T::sockets)?;

    let denied = error_result(Val::Enum("access-denied".to_owned()));
    add_constant(linker, "wasi:sockets/tcp-create-socket@0.2.12", "create-tcp-socket", denied.clone())?;
    add_constant(linker, "wasi:sockets/udp-create-socket@0.2.12", "create-udp-socket", denied)?;
    add_constant(linker, "wasi:filesystem/preopens@0.2.12", "get-directories", Val::List(Vec::new()))?;
    add_constant(linker, "wasi:filesystem/types@0.2.12", "filesystem-error-code", Val::Option(None))?;
    add_resources(linker, &P2_RESOURCES)
}

/// Adds WASI 0.3. The linker's engine must support concurrency.
pub(crate) fn add_p3_to_linker<T: WasiView>(linker: &mut Linker<T>) -> wasmtime::Result<()> {
    p3::cli::add_to_linker(linker)?;
    p3::clocks::add_to_linker(linker)?;
    p3::random::add_to_linker(linker)?;
    p3::bindings::sockets::ip_name_lookup::add_to_linker::<T, WasiSockets>(linker, T::sockets)?;

    let denied = error_result(Val::Variant("access-denied".to_owned(), None));
    add_constant(linker, "wasi:sockets/types@0.3.0", "[static]tcp-socket.create", denied.clone())?;
    add_constant(linker, "wasi:sockets/types@0.3.0", "[static]udp-socket.create", denied)?;
    add_constant(linker, "wasi:filesystem/preopens@0.3.0", "get-directories", Val::List(Vec::new()))?;
    add_resources(linker, &P3_RESOURCES)
}

fn error_result(code: Val) -> Val {
    Val::Result(Err(Some(Box::new(code))))
}

/// Adds a function that always returns `value`.
fn add_constant<T>(linker: &mut Linker<T>, interface: &str, name: &str, value: Val) -> wasmtime::Result<()> {
    linker.instance(interface)?.func_new(name, move |_, _, _, results| {
        // The linker accepts any signature for an untyped function.
        let [result] = results else { bail!("the function is imported with a wrong number of results") };
        *result = value.clone();
        Ok(())
    })
}

fn add_resources<T>(linker: &mut Linker<T>, resources: &[UnavailableResource]) -> wasmtime::Result<()> {
    const NO_HANDLE: &str = "guests have no files and no sockets";
    for &UnavailableResource { interface, name, methods, async_methods } in resources {
        let mut instance = linker.instance(interface)?;
        instance.resource(name, ResourceType::host::<UnavailableResource>(), |_, _| Ok(()))?;
        for method in methods.split_whitespace() {
            instance.func_new(&format!("[method]{name}.{method}"), |_, _, _, _| bail!(NO_HANDLE))?;
        }
        for method in async_methods.split_whitespace() {
            let name = format!("[method]{name}.{method}");
            instance.func_new_concurrent(&name, |_, _, _, _| Box::pin(async { bail!(NO_HANDLE) }))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
