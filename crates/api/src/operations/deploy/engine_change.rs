//! The engines differ in what a script can observe, so a live function changes its engine only if a deploy names one.

use onrush_catalog::Catalog;
use onrush_types::{Code, FunctionName, FunctionSpec, RuntimeKind, ScriptEngine};

use crate::ApiError;

/// For a spec whose client has named no engine.
pub(in crate::operations) fn check_default_engine(
    catalog: &Catalog,
    name: &FunctionName,
    spec: &FunctionSpec,
) -> Result<(), ApiError> {
    match catalog.functions.get(name).map(|function| &function.latest.spec) {
        Some(live) if live.runtime == RuntimeKind::Js && spec.runtime == RuntimeKind::Js => {
            refuse_engine_change(name, live.engine, spec.engine)
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks an engine that the user has not named against that of the live script.
///
/// # Errors
/// They differ.
pub fn refuse_engine_change(name: &FunctionName, old: ScriptEngine, new: ScriptEngine) -> Result<(), ApiError> {
    if old == new {
        return Ok(());
    }
    let why = format!(
        "{name} runs on the engine {old}, and this deploy would move it to {new}. Calls share module variables only \
         on v8. Name the engine that you want: engine = \"{new}\" (or --engine {new}), or {old}"
    );
    Err(ApiError::new(Code::Conflict, why))
}

#[cfg(test)]
mod tests {
    use std::{path::PathBuf, sync::Arc};

    use async_trait::async_trait;
    use onrush_catalog::{CatalogStore as _, Command};
    use onrush_proto::v1;
    use onrush_runtime::{Artifact, Inspection, PrepareError, Prepared, Runtime};
    use onrush_types::RequestId;

    use super::*;
    use crate::{
        Api, ApiDependencies, Config, convert,
        operations::{DeployRequest, Progress},
        spec_to_wire,
        testing::{Bench, bench, commit},
    };

    struct Scripts(Arc<dyn Runtime>);

    #[async_trait]
    impl Runtime for Scripts {
        fn kind(&self) -> RuntimeKind {
            RuntimeKind::Js
        }

        async fn inspect(&self, path: PathBuf) -> Result<Inspection, PrepareError> {
            self.0.inspect(path).await
        }

        async fn prepare(&self, artifact: Artifact) -> Result<Arc<dyn Prepared>, PrepareError> {
            self.0.prepare(artifact).await
        }
    }

    /// A script that has moved from `snapshot` to `v8`, and a deploy of its first spec.
    async fn moved_script() -> (Bench, Arc<Api>, DeployRequest) {
        let bench = bench();
        let name = FunctionName::new("shop".parse().unwrap(), "web".parse().unwrap());
        let spec = FunctionSpec::new(RuntimeKind::Js, bench.artifacts.add(b"script"));
        for engine in [ScriptEngine::Snapshot, ScriptEngine::V8] {
            let spec = FunctionSpec { engine, ..spec.clone() };
            commit(&bench, Command::PutFunction { name: name.clone(), spec, expected: None }).await;
        }
        let scripts = Arc::new(Scripts(Arc::clone(&bench.api.deps.runtimes[0])));
        let parts = ApiDependencies { runtimes: vec![scripts], ..ApiDependencies::clone(&bench.api.deps) };
        let deploy = DeployRequest { name, spec, expected: None, is_engine_named: false, request: RequestId::new() };
        (bench, Api::new(Config::default(), parts), deploy)
    }

    #[tokio::test]
    async fn a_deploy_changes_the_engine_only_by_name_or_as_a_rollback() {
        for is_rollback in [false, true] {
            let (bench, api, unnamed) = moved_script().await;
            let refusal = api.deploy(unnamed.clone(), Progress::default()).await.unwrap_err();
            assert!(refusal.message.contains("runs on the engine v8"), "{refusal}");

            let expected = is_rollback.then(|| bench.store.watch().borrow().functions[&unnamed.name].changed);
            let deploy = DeployRequest { expected, is_engine_named: !is_rollback, ..unnamed };
            let deployed = api.deploy(deploy, Progress::default()).await.unwrap();
            assert_eq!(deployed.function.latest.spec.engine, ScriptEngine::Snapshot);
        }
    }

    #[tokio::test]
    async fn a_release_changes_the_engine_only_by_name() {
        let (_bench, api, deploy) = moved_script().await;
        let release = async |engine: &str| {
            let spec = Some(v1::FunctionSpec { engine: engine.to_owned(), ..spec_to_wire(&deploy.spec) });
            let functions = vec![v1::ReleaseFunction { name: "web".to_owned(), spec, triggers: Vec::new() }];
            let wire = v1::ReleaseAppRequest { namespace: "shop".to_owned(), functions, ..Default::default() };
            api.release(convert::release_request(wire).unwrap(), Progress::default()).await.map(drop)
        };
        assert!(release("").await.unwrap_err().message.contains("runs on the engine v8"));
        release("snapshot").await.unwrap();
    }
}
