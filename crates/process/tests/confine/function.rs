//! A function whose programs run in sandboxes, and its calls.

use std::{io::Write, sync::Arc, time::Duration};

use onrush_egress::AddressRules;
use onrush_invoke::{Body, CallTarget, Deadline, Invocation, InvokeError};
use onrush_kv::fake::FakeKeyValueStore;
use onrush_process::{Config, ProcessRuntime};
use onrush_runtime::{Artifact, CallLife, GuestLog, Prepared, Runtime};
use onrush_seams::SystemClock;
use onrush_store_api::ClusterState;
use onrush_types::{Digest, FunctionName, FunctionSpec, InvocationId, LogStream, Revision, VersionNumber};
use parking_lot::Mutex;
use zip::{ZipWriter, write::SimpleFileOptions};

use super::bench::{Bench, function_spec};

/// Longer than any call takes on a busy machine.
pub(crate) const LONG: Duration = Duration::from_secs(40);

/// What a function has written, and the platform's lines about it.
#[derive(Default)]
pub(crate) struct RecordedLog(Mutex<Vec<String>>);

impl GuestLog for RecordedLog {
    fn line(&self, _: Option<InvocationId>, _: LogStream, text: &str) {
        eprintln!("{text}");
        self.0.lock().push(text.to_owned());
    }
}

impl RecordedLog {
    pub(crate) fn lines(&self) -> Vec<String> {
        self.0.lock().clone()
    }
}

fn function_name() -> FunctionName {
    FunctionName::new("default".parse().unwrap(), "shop".parse().unwrap())
}

pub(crate) struct SandboxedFunction {
    pub(crate) runtime: Arc<ProcessRuntime>,
    pub(crate) log: Arc<RecordedLog>,
    pub(crate) prepared: Arc<dyn Prepared>,
}

impl SandboxedFunction {
    pub(crate) async fn start(bench: &Bench, program: &str, change_spec: impl FnOnce(&mut FunctionSpec)) -> Self {
        let path = bench.folder.path().join("package.zip");
        let mut zip = ZipWriter::new(std::fs::File::create(&path).unwrap());
        zip.start_file("bootstrap", SimpleFileOptions::default().unix_permissions(0o755)).unwrap();
        zip.write_all(program.as_bytes()).unwrap();
        zip.finish().unwrap();
        let config = Config {
            init_timeout: Some(LONG),
            stop_grace: Duration::from_millis(100),
            // The servers of the tests.
            egress_addresses: AddressRules {
                allow_networks: vec!["127.0.0.1".parse().unwrap()],
                ..AddressRules::default()
            },
            ..Config::default()
        };
        let folder = bench.folder.path().join("unpacked");
        let confinement = bench.confinement.clone();
        let runtime = ProcessRuntime::with_confinement(config, folder, Arc::new(SystemClock), confinement).unwrap();
        let keys = Arc::new(FakeKeyValueStore::default());
        runtime.use_state(ClusterState {
            keys,
            objects: None,
            clock: Arc::new(SystemClock),
            platform: onrush_store_api::PlatformHandle::default(),
        });
        let mut spec = function_spec();
        change_spec(&mut spec);
        let log = Arc::<RecordedLog>::default();
        let artifact = Artifact {
            files: Default::default(),
            function: function_name(),
            version: VersionNumber(1),
            path,
            digest: Digest([7; 32]),
            spec: Arc::new(spec),
            secrets: Vec::new(),
            log: log.clone(),
        };
        let prepared = runtime.prepare(artifact).await.unwrap();
        Self { runtime, log, prepared }
    }

    pub(crate) async fn call(&self, timeout: Duration) -> Result<http::Response<Body>, InvokeError> {
        let call = Invocation {
            id: InvocationId::new(),
            target: CallTarget::new(function_name(), VersionNumber(1), Revision(1)),
            deadline: Deadline::after(timeout),
            attempt: 1,
            sharing: None,
            event: None,
            request: http::Request::get("http://shop.example/").body(Body::empty()).unwrap(),
        };
        CallLife::new().run(&*self.prepared, call, Box::new(())).await
    }

    /// The body of the reply to a call.
    pub(crate) async fn text(&self) -> String {
        let reply = self.call(LONG).await.unwrap().into_body().collect(1 << 20).await.unwrap();
        String::from_utf8(reply.into()).unwrap()
    }
}
