//! The rollback of one function. The spec comes from the catalog, so no client can drop a setting unknown to it.

use std::sync::Arc;

use onrush_catalog::{Function, FunctionVersion, Outcome};
use onrush_types::{Code, FunctionName, RequestId, Revision, VersionNumber};

use super::{DeployRequest, Deployed, Progress, WARNING_STEP};
use crate::{
    Api, ApiError, Operation,
    audit::{self, AuditedChange},
    operations::{Change, no_function},
};

/// A request to deploy a retained version again, as a new version.
#[derive(Debug, Clone)]
pub(crate) struct FunctionRollback {
    pub(crate) name: FunctionName,
    /// None for the one before the newest.
    pub(crate) version: Option<VersionNumber>,
    /// Refuses if the function has changed since this revision.
    pub(crate) expected: Option<Revision>,
    pub(crate) request: RequestId,
}

impl Api {
    /// Adds a version with the code and settings of an earlier one.
    pub(crate) async fn roll_back_function(
        self: &Arc<Self>,
        rollback: FunctionRollback,
        progress: Progress,
    ) -> Result<Deployed, ApiError> {
        let FunctionRollback { name, version, expected, request } = rollback;
        audit::about(AuditedChange::new("rollback", format_args!("{}/{}", name.namespace, name.name), Some(request)));
        self.allow(Some(&name.namespace), Operation::ChangeFunction)?;
        let number = version.unwrap_or_default().0.to_be_bytes();
        let change = Change::new(request, &[b"function rollback", name.to_string().as_bytes(), &number]);
        let catalog = self.catalog_for(&change).await?;

        let (spec, changed) = if let Some(first) = change.find_outcome(&catalog)? {
            let Outcome::FunctionPut { version, .. } = first.outcome else { return Err(change.reused()) };
            let made = catalog.version(&name, version).ok_or_else(|| change.superseded(&first, &name))?;
            (made.spec.clone(), made.revision)
        } else {
            let function = catalog.functions.get(&name).ok_or_else(|| no_function(&name))?;
            let restored = find_restored(function, version)?;
            for database in &function.latest.spec.databases {
                let why = format!("a rollback does not undo migrations: database {database} keeps its tables and rows");
                progress.report(WARNING_STEP, why);
            }
            (restored.spec.clone(), function.changed)
        };
        let deploy = DeployRequest { name, spec, expected: expected.or(Some(changed)), is_engine_named: true, request };
        self.deploy_from(catalog, change, deploy, progress).await
    }
}

fn find_restored(function: &Function, version: Option<VersionNumber>) -> Result<&Arc<FunctionVersion>, ApiError> {
    let Function { name, versions, latest, .. } = function;
    let Some(number) = version else {
        let why = || format!("{name} has only version {}, so there is no previous one", latest.number);
        return versions.values().nth_back(1).ok_or_else(|| ApiError::new(Code::Conflict, why()));
    };
    versions.get(&number).ok_or_else(|| {
        let why = format!("{name} has no version {number}; `onrush describe` shows the versions that are retained");
        ApiError::new(Code::NotFound, why)
    })
}

#[cfg(test)]
mod tests {
    use onrush_catalog::Command;
    use onrush_types::{FunctionSpec, RuntimeKind};

    use super::*;
    use crate::testing::{Bench, bench, commit};

    /// A function whose versions have their numbers in a variable, and a request for its rollback.
    async fn with_versions(count: u32) -> (Bench, FunctionRollback) {
        let bench = bench();
        let name = crate::parse::function_name("shop", "web").unwrap();
        for number in 1..=count {
            let mut spec = FunctionSpec::new(RuntimeKind::Wasm, bench.artifacts.add(b"component"));
            spec.environment.insert("FROM".to_owned(), number.to_string());
            commit(&bench, Command::PutFunction { name: name.clone(), spec, expected: None }).await;
        }
        (bench, FunctionRollback { name, version: None, expected: None, request: RequestId::new() })
    }

    /// The number of the new version, and that of the version from which its spec comes.
    async fn roll_back(bench: &Bench, rollback: FunctionRollback) -> Result<String, Code> {
        let deployed = bench.api.roll_back_function(rollback, Progress::default()).await.map_err(|error| error.code)?;
        let made = &deployed.function.latest;
        Ok(format!("{} from {}", made.number, made.spec.environment["FROM"]))
    }

    #[tokio::test]
    async fn a_rollback_restores_the_previous_or_a_named_version_once() {
        let (bench, previous) = with_versions(3).await;
        assert_eq!(roll_back(&bench, previous.clone()).await.unwrap(), "4 from 2");
        let named = FunctionRollback { version: Some(VersionNumber(1)), request: RequestId::new(), ..previous.clone() };
        assert_eq!(roll_back(&bench, named).await.unwrap(), "5 from 1");
        assert_eq!(roll_back(&bench, previous).await.unwrap(), "4 from 2", "a repetition has the first outcome");
    }

    #[tokio::test]
    async fn a_rollback_needs_its_version_and_an_unchanged_function() {
        let (bench, previous) = with_versions(1).await;
        assert_eq!(roll_back(&bench, previous.clone()).await, Err(Code::Conflict));
        let unknown = FunctionRollback { version: Some(VersionNumber(7)), ..previous };
        assert_eq!(roll_back(&bench, unknown).await, Err(Code::NotFound));

        let (bench, previous) = with_versions(2).await;
        let outdated = FunctionRollback { expected: Some(Revision(0)), ..previous };
        assert_eq!(roll_back(&bench, outdated).await, Err(Code::Conflict));
    }
}
