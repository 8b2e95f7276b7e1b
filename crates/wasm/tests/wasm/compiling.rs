//! Compilation, the cache of compiled code, and artifacts that cannot run.

use std::{
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use futures::future::join_all;
use onrush_runtime::{PrepareError, Runtime};
use onrush_wasm::{CompilerProcess, Config, compile_component};

use super::fixture::{WasmFixture, digest, guest};

fn compiled_files(folder: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "cwasm")).collect()
}

/// Writes a compiler program that runs `script`. The input is `$2` and the output `$3`.
fn write_compiler(folder: &Path, script: &str) -> PathBuf {
    let path = folder.join("compiler");
    std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
    path
}

/// Writes a compiler program that runs [`compiler_process`] in this test's executable.
fn write_real_compiler(folder: &Path) -> PathBuf {
    let this = std::env::current_exe().unwrap();
    let script = format!(
        "export ONRUSH_TEST_IN=\"$2\" ONRUSH_TEST_OUT=\"$3\"\n\
         exec {} --exact compiling::compiler_process --ignored >/dev/null",
        this.display()
    );
    write_compiler(folder, &script)
}

#[test]
#[ignore = "other tests run it as their compiler process"]
fn compiler_process() {
    let arguments = ["ONRUSH_TEST_IN", "ONRUSH_TEST_OUT"].map(|name| std::env::var_os(name).unwrap());
    std::process::exit(compile_component(arguments).into());
}

fn child_fixture(compiler: impl FnOnce(&Path) -> PathBuf, config: Config) -> (WasmFixture, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let compiler = CompilerProcess::Child(compiler(folder.path()));
    let config = Config { compiler, ..config };
    (WasmFixture::in_folder(config, folder.path().join("cache")), folder)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_process_compiles_and_the_code_is_cached() {
    let (fixture, folder) = child_fixture(write_real_compiler, Config::default());
    for name in ["hello", "hello-p3"] {
        let guest = fixture.prepare(name).await;
        assert!(guest.text("/").await.starts_with("Hello from Onrush"));
    }
    let cached = compiled_files(&folder.path().join("cache"));
    assert_eq!(cached.len(), 2);

    // The next runtime loads it from the cache, because its compiler does not exist.
    let config = Config { compiler: CompilerProcess::Child("/nowhere/compiler".into()), ..Config::default() };
    let restarted = WasmFixture::in_folder(config, folder.path().join("cache"));
    assert!(restarted.prepare("hello").await.text("/").await.starts_with("Hello from Onrush"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_compiler_process_is_killed_when_it_takes_too_long() {
    for script in ["exec sleep 600", "while :; do :; done"] {
        let config = Config { compile_time: Duration::from_millis(200), ..Config::default() };
        let (fixture, _folder) = child_fixture(|folder| write_compiler(folder, script), config);
        let error = fixture.try_prepare(fixture.artifact("hello", |_| {})).await.err().unwrap();
        assert!(matches!(&error, PrepareError::Failed(text) if text.contains("longer than 200ms")), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_compiler_process_is_explained() {
    let (fixture, _folder) = child_fixture(|folder| write_compiler(folder, "kill -9 $$"), Config::default());
    let error = fixture.try_prepare(fixture.artifact("hello", |_| {})).await.err().unwrap();
    assert!(matches!(&error, PrepareError::Failed(text) if text.contains("signal")), "{error}");
    let (fixture, _folder) =
        child_fixture(|folder| write_compiler(folder, "echo 'invalid component' >&2; exit 65"), Config::default());
    let error = fixture.try_prepare(fixture.artifact("hello", |_| {})).await.err().unwrap();
    assert_eq!(error, PrepareError::Unfit("invalid component".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_compiler_gives_way_only_while_calls_are_busy() {
    let (fixture, _folder) =
        child_fixture(|folder| write_compiler(folder, "echo \"[$6]\" >&2; exit 65"), Config::default());
    for (has_busy_calls, expected) in [(true, "[nice]"), (false, "[]")] {
        onrush_system::set_busy_calls(has_busy_calls);
        let error = fixture.try_prepare(fixture.artifact("hello", |_| {})).await.err().unwrap();
        assert_eq!(error, PrepareError::Unfit(expected.to_owned()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_import_is_named() {
    let fixture = WasmFixture::new();
    let source = r#"(component
        (import "acme:stock/prices@1.0.0" (instance (export "get" (func))))
        (instance $handler)
        (export "wasi:http/incoming-handler@0.2.3" (instance $handler)))"#;
    let path = fixture.artifacts.path().join("importing.wasm");
    std::fs::write(&path, wat::parse_str(source).unwrap()).unwrap();
    let mut artifact = fixture.artifact("hello", |_| {});
    artifact.digest = digest(&path);
    artifact.path = path;
    let error = fixture.try_prepare(artifact).await.err().unwrap();
    let PrepareError::Unfit(text) = error else { panic!("{error}") };
    assert!(text.contains("imports acme:stock/prices@1.0.0, which Onrush does not provide"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_calls_compile_the_same_component_once() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = WasmFixture::in_folder(Config::default(), folder.path().to_owned());
    let prepared = join_all((0..8).map(|_| fixture.try_prepare(fixture.artifact("hello", |_| {})))).await;
    let errors: Vec<_> = prepared.iter().filter_map(|prepared| prepared.as_ref().err()).collect();
    assert!(errors.is_empty(), "{errors:?}");
    assert_eq!(compiled_files(folder.path()).len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_component_that_is_too_large_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let fixture =
        WasmFixture::in_folder(Config { component_bytes: 1000, ..Config::default() }, folder.path().to_owned());
    let error = fixture.try_prepare(fixture.artifact("hello", |_| {})).await.err().unwrap();
    assert!(matches!(&error, PrepareError::Unfit(text) if text.contains("too large")), "{error}");
    assert!(fixture.runtime.inspect(guest("hello")).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn versions_with_the_same_code_share_one_mapping() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = WasmFixture::in_folder(Config::default(), folder.path().to_owned());
    let count_mappings =
        || std::fs::read_to_string("/proc/self/maps").unwrap().matches(folder.path().to_str().unwrap()).count();
    let _first = fixture.prepare("hello-lean").await;
    let of_one = count_mappings();
    let _second = fixture.prepare("hello-lean").await;
    assert!(of_one > 0 && count_mappings() == of_one);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_empty_directory_takes_code_from_the_users_cache() {
    let home = tempfile::tempdir().unwrap();
    let config = Config { user_cache: Some(home.path().join("compiled")), ..Config::default() };
    let (first, _folder) = child_fixture(write_real_compiler, config.clone());
    first.prepare("hello").await;

    let (second, _folder) = child_fixture(|folder| write_compiler(folder, "exit 1"), config);
    assert!(second.prepare("hello").await.text("/").await.starts_with("Hello from Onrush"));
}
