//! Starts the runtimes that execute functions, and finds out how this host can isolate them.

use std::sync::Arc;

use onrush_assets::StaticRuntime;
use onrush_cache::Purges;
use onrush_js::{DenoRelease, DenoSource, JsRuntime};
use onrush_process::ProcessRuntime;
use onrush_runtime::Runtime;
use onrush_sandbox::{Confinement, INIT_EXECUTABLE, Isolation};
use onrush_store_api::ClusterState;
use onrush_system::DiskReserve;
use onrush_types::NodeId;
use onrush_wasm::{CompilerProcess, WasmRuntime};
use tracing::{info, warn};

use crate::{data_paths::data_paths, node_base::NodeBase};

/// Probes which isolation layers this host has for functions that are programs.
pub(crate) async fn probe_confinement(base: &NodeBase) -> anyhow::Result<Confinement> {
    let settings = &base.settings;
    if !settings.roles.worker {
        return Ok(Confinement::inspect_only(settings.process_isolation));
    }
    if settings.process_isolation == Isolation::None {
        warn!("--process-isolation none: functions that are programs have all permissions of this node");
    }
    // The small executable starts faster, if it is installed.
    let own = std::env::current_exe()?;
    let launcher = Some(own.with_file_name(INIT_EXECUTABLE)).filter(|small| small.is_file()).unwrap_or(own);
    let config = settings.tune.process.confine.clone();
    let confinement = Confinement::probe(settings.process_isolation, config, launcher).await;
    let is_refused = !confinement.refusal_reasons().is_empty();
    for missing in confinement.missing_layers() {
        if is_refused {
            info!(%missing, "functions that are programs are refused: this host lacks an isolation layer");
        } else {
            warn!(%missing, "functions that are programs run without this isolation layer");
        }
    }
    Ok(confinement)
}

/// Starts one runtime for each kind of function.
pub(crate) fn start_runtimes(
    base: &NodeBase,
    node: NodeId,
    confinement: Confinement,
    state: &ClusterState,
    purges: &Arc<Purges>,
) -> anyhow::Result<Vec<Arc<dyn Runtime>>> {
    let tune = &base.settings.tune;
    let paths = data_paths(&base.dir);
    let disk_reserve = DiskReserve { bytes: tune.artifacts.reserve.0 };
    let mut wasm = onrush_wasm::Config { disk_reserve, ..tune.wasm.clone() };
    if tune.node.compile_in_child {
        wasm.compiler = CompilerProcess::Child(std::env::current_exe()?);
    }
    let wasm = WasmRuntime::new(wasm, base.guest_threads.handles(), paths.compiled_code)?;
    wasm.use_purges(Arc::clone(purges));
    wasm.use_state(state.clone());
    let egress_addresses = tune.wasm.egress.address_rules();
    let process = onrush_process::Config {
        disk_reserve,
        egress_addresses,
        node,
        unpacked_bytes: tune.max_unpacked(),
        ..tune.process.clone()
    };
    let process = ProcessRuntime::with_confinement(process, paths.programs, Arc::clone(&base.clock), confinement)?;
    process.use_state(state.clone());
    let js = JsRuntime::new(Arc::clone(&wasm), onrush_js::engine_source());
    // Each `onrush dev` may have another data directory.
    let engines = tune.wasm.user_cache.as_ref().map_or(paths.engines, |shared| shared.join("engines"));
    let pinned = DenoSource::Release(DenoRelease::pinned(), engines);
    js.use_v8(Arc::clone(&process), base.settings.deno.clone().map_or(pinned, DenoSource::File));
    if tune.node.warms_up_engine {
        let js = Arc::clone(&js);
        // After a failure, the first script tries again and gets the error.
        tokio::spawn(async move {
            js.warm_up().await.inspect_err(|error| warn!(%error, "cannot prepare the JavaScript engine"))
        });
    }
    Ok(vec![wasm, process, js, Arc::new(StaticRuntime)])
}
