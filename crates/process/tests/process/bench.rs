//! A runtime with one program, and the calls that tests make.

use std::{io::Write, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use http::request::Builder;
use onrush_invoke::{Body, CallTarget, Deadline, Invocation, InvokeError};
use onrush_kv::fake::FakeKeyValueStore;
use onrush_process::{Config, ProcessRuntime};
use onrush_runtime::{Artifact, CallLife, GuestLog, Prepared, Runtime};
use onrush_seams::SystemClock;
use onrush_store_api::{ClusterState, fake::FakeObjectStore};
use onrush_types::{
    ArtifactRef, Digest, FunctionName, FunctionSpec, InvocationId, LogStream, Revision, RuntimeKind, SecretValue,
    VersionNumber,
};
use parking_lot::Mutex;
use zip::{ZipWriter, write::SimpleFileOptions};

/// The beginning of programs in bash. `next` fetches a call and sets `id` and `body`; `reply` and `ask` set `status`.
pub(crate) const HEAD: &str = r#"#!/bin/bash
api=$AWS_LAMBDA_RUNTIME_API
ask() {
  exec 3<>"/dev/tcp/${api%:*}/${api#*:}" || exit 9
  printf '%s /2018-06-01/runtime/%s HTTP/1.1\r\nhost: x\r\ncontent-length: %d\r\nconnection: close\r\n\r\n%s' "$1" "$2" "${#3}" "$3" >&3
  local line length=0
  read -r _ status _ <&3
  while IFS= read -r line <&3; do
    line=${line%$'\r'}
    [[ -n $line ]] || break
    case ${line,,} in
      lambda-runtime-aws-request-id:*) id=${line#*: } ;;
      content-length:*) length=${line#*: } ;;
    esac
  done
  body=
  ((length == 0)) || IFS= read -r -N "$length" body <&3
  exec 3>&-
}
next() { ask GET invocation/next ''; }
reply() { ask POST "invocation/$id/response" "$1"; }
"#;

/// What a function has written, and the platform's lines about it.
#[derive(Default)]
pub(crate) struct RecordedLog(Mutex<Vec<(Option<InvocationId>, String)>>);

impl GuestLog for RecordedLog {
    fn line(&self, invocation: Option<InvocationId>, _: LogStream, text: &str) {
        /// Some tests write a hundred megabytes.
        const MAX_LINES: usize = 10_000;
        let mut lines = self.0.lock();
        if lines.len() < MAX_LINES {
            lines.push((invocation, text.to_owned()));
        }
    }
}

impl RecordedLog {
    pub(crate) fn lines(&self) -> Vec<String> {
        self.0.lock().iter().map(|(_, text)| text.clone()).collect()
    }

    pub(crate) fn contains(&self, part: &str) -> bool {
        self.lines().iter().any(|line| line.contains(part))
    }

    /// The call to which a line belongs.
    pub(crate) fn call_of(&self, line: &str) -> Option<InvocationId> {
        self.0.lock().iter().find(|(_, text)| text == line)?.0
    }
}

/// The names and contents of a package's files.
pub(crate) type PackageFiles<'a> = &'a [(&'a str, &'a str)];

pub(crate) struct Bench {
    pub(crate) prepared: Arc<dyn Prepared>,
    pub(crate) log: Arc<RecordedLog>,
    pub(crate) runtime: Arc<ProcessRuntime>,
    /// For functions with `stores`.
    pub(crate) store: Arc<FakeKeyValueStore>,
    pub(crate) objects: Arc<FakeObjectStore>,
    folder: tempfile::TempDir,
}

pub(crate) fn function_name() -> FunctionName {
    FunctionName::new("default".parse().unwrap(), "shop".parse().unwrap())
}

/// A runtime with a program that uses the Runtime API.
pub(crate) async fn bench(config: Config, script: &str) -> Bench {
    Bench::start(config, &[("bootstrap", script)], |_| ()).await
}

impl Bench {
    /// Prepares version 3 of a function with these files.
    pub(crate) async fn start(
        config: Config,
        files: PackageFiles<'_>,
        change_spec: impl FnOnce(&mut FunctionSpec),
    ) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let runtime = ProcessRuntime::new(config, folder.path().join("unpacked"), Arc::new(SystemClock)).unwrap();
        let store = Arc::<FakeKeyValueStore>::default();
        let objects = Arc::new(FakeObjectStore::default());
        runtime.use_state(ClusterState {
            keys: store.clone(),
            objects: Some(objects.clone()),
            clock: Arc::new(SystemClock),
            platform: onrush_store_api::PlatformHandle::default(),
        });
        let log = Arc::<RecordedLog>::default();
        let prepared = prepare(&runtime, &log, 3, files, change_spec).await;
        Self { prepared, log, runtime, store, objects, folder }
    }

    /// Prepares another version of the function.
    pub(crate) async fn prepare_version(
        &self,
        number: u64,
        files: PackageFiles<'_>,
        change_spec: impl FnOnce(&mut FunctionSpec),
    ) -> Arc<dyn Prepared> {
        prepare(&self.runtime, &self.log, number, files, change_spec).await
    }

    /// Creates a folder through which programs and tests communicate.
    pub(crate) fn create_folder(&self, name: &str) -> PathBuf {
        let folder = self.folder.path().join(name);
        std::fs::create_dir_all(&folder).unwrap();
        folder
    }

    pub(crate) async fn send(
        &self,
        request: Builder,
        body: Body,
        timeout: Duration,
    ) -> Result<http::Response<Body>, InvokeError> {
        call(&self.prepared, request.body(body).unwrap(), timeout).await
    }

    /// The body of the reply to a GET request.
    pub(crate) async fn get(&self, path: &str, timeout: Duration) -> Result<String, InvokeError> {
        let reply = self.send(http::Request::get(format!("http://shop.example{path}")), Body::empty(), timeout).await?;
        Ok(String::from_utf8(read_body(reply).await.to_vec()).unwrap())
    }

    pub(crate) async fn get_root(&self) -> Result<String, InvokeError> {
        self.get("/", LONG).await
    }
}

/// Longer than any call takes on a busy machine.
pub(crate) const LONG: Duration = Duration::from_secs(40);

pub(crate) async fn read_body(reply: http::Response<Body>) -> Bytes {
    reply.into_body().collect(64 << 20).await.unwrap()
}

async fn prepare(
    runtime: &Arc<ProcessRuntime>,
    log: &Arc<RecordedLog>,
    number: u64,
    files: PackageFiles<'_>,
    change_spec: impl FnOnce(&mut FunctionSpec),
) -> Arc<dyn Prepared> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("package.zip");
    let mut zip = ZipWriter::new(std::fs::File::create(&path).unwrap());
    for (name, text) in files {
        zip.start_file(*name, SimpleFileOptions::default().unix_permissions(0o755)).unwrap();
        zip.write_all(text.as_bytes()).unwrap();
    }
    zip.finish().unwrap();
    assert_eq!(runtime.inspect(path.clone()).await.unwrap().exports, ["bootstrap"]);
    // Each version has other files.
    let digest = Digest([u8::try_from(number).unwrap(); 32]);
    let mut spec = FunctionSpec::new(RuntimeKind::Process, ArtifactRef { digest, size: 1 });
    spec.environment.insert("GREETING".to_owned(), "hi".to_owned());
    change_spec(&mut spec);
    assert_eq!(spec.problems(), []);
    let artifact = Artifact {
        files: Default::default(),
        function: function_name(),
        version: VersionNumber(number),
        path,
        digest,
        spec: Arc::new(spec),
        secrets: vec![("S3_KEY".to_owned(), SecretValue::new("hunter2").unwrap())],
        log: log.clone(),
    };
    runtime.prepare(artifact).await.unwrap()
}

pub(crate) async fn call(
    prepared: &Arc<dyn Prepared>,
    request: http::Request<Body>,
    timeout: Duration,
) -> Result<http::Response<Body>, InvokeError> {
    let call = Invocation {
        id: InvocationId::new(),
        target: CallTarget::new(function_name(), VersionNumber(3), Revision(1)),
        deadline: Deadline::after(timeout),
        attempt: 1,
        sharing: None,
        event: None,
        request,
    };
    CallLife::new().run(&**prepared, call, Box::new(())).await
}

pub(crate) async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    assert!(tokio::time::timeout(LONG, wait).await.is_ok(), "timeout while waiting for {what}");
}

pub(crate) fn is_running(pid: &str) -> bool {
    // A zombie has ended, but its parent has not read its status yet.
    std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}
