//! An environment's default namespace belongs to the first project that uses it.

use std::sync::Arc;

use onrush_catalog::{AppName, Catalog, Command, Function, Resource, ResourceKind};
use onrush_types::{Code, Label, RequestId};
use serde::Deserialize;
use utoipa::ToSchema;

use super::Change;
use crate::{
    Api, ApiError, Operation,
    audit::{self, AuditedChange},
};

/// A project that is about to use a namespace.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = ClaimNamespace)]
pub(crate) struct NamespaceClaim {
    /// The application. Without one, the owner is recorded as `FUNCTION-project`, after the first function.
    #[schema(value_type = Option<String>)]
    app: Option<Label>,
    /// The names of its functions. With `hosts`, they identify a project that was deployed without `app`.
    #[schema(value_type = Vec<String>)]
    functions: Vec<Label>,
    /// The hosts of its routes.
    hosts: Vec<String>,
    /// Whether other projects may be in the namespace.
    shared: bool,
    /// Checks the claim without recording it.
    dry_run: bool,
}

impl Api {
    /// Refuses a namespace that another project uses, and otherwise records the application as its owner.
    pub(crate) async fn claim_namespace(
        self: &Arc<Self>,
        namespace: Label,
        claim: NamespaceClaim,
    ) -> Result<(), ApiError> {
        self.allow(Some(&namespace), Operation::ChangeFunction)?;
        let catalog = self.catalog(true).await?;
        let name = claim.app.clone().map(|name| AppName { namespace: namespace.clone(), name });
        if name.as_ref().is_some_and(|name| catalog.apps.contains_key(name)) {
            return Ok(());
        }

        let is_deployed = catalog.functions_in(&namespace).any(|it| claim.recognizes(&catalog, it));
        let stand_ins = claim.list_stand_ins(&namespace);
        // A function of the same name that is not recognized shows that the stand-in is another project's.
        let has_namesake = !is_deployed && catalog.functions_in(&namespace).any(|it| claim.lists(it));
        let is_recorded = |name: &&AppName| catalog.apps.get(*name).is_some_and(|app| app.releases.is_empty());
        let stand_in = stand_ins.iter().find(is_recorded).filter(|_| !has_namesake);
        let is_shared = claim.shared || is_deployed || stand_in.is_some();
        if !is_shared {
            check_unused(&catalog, &namespace)?;
        }
        if claim.dry_run || (name.is_none() && stand_in.is_some()) {
            return Ok(());
        }

        let command =
            name.or_else(|| stand_ins.first().cloned()).map(|name| Command::ClaimNamespace { name, is_shared });
        // During an upgrade, the first release makes the owner.
        let claim = command.filter(|command| catalog.allows(command).is_ok());
        let forget = stand_in.map(|name| Command::ForgetApp { name: name.clone() });
        let mut commands = claim.into_iter().chain(forget);
        let Some(first) = commands.next() else { return Ok(()) };
        self.commit_in_order(first, commands.next()).await
    }

    /// Once the first command is committed, the second one follows even if the client disconnects.
    async fn commit_in_order(self: &Arc<Self>, first: Command, second: Option<Command>) -> Result<(), ApiError> {
        let change = Change::of_command(RequestId::new(), &first);
        audit::about(AuditedChange::of(&first, change.id));
        let steps = |api: Arc<Self>, change: Change| async move {
            api.commit(&change, first).await?;
            let Some(second) = second else { return Ok(()) };
            let change = Change::of_command(RequestId::new(), &second);
            api.record_part(AuditedChange::of(&second, change.id), api.commit(&change, second)).await.map(drop)
        };
        self.run_change(change, steps).await
    }
}

impl NamespaceClaim {
    /// The names of applications that stand for this project while it has no `app`: one for each function.
    fn list_stand_ins(&self, namespace: &Label) -> Vec<AppName> {
        let names = self.functions.iter().filter_map(|name| format!("{:.55}-project", name.as_str()).parse().ok());
        names.map(|name| AppName { namespace: namespace.clone(), name }).collect()
    }

    fn lists(&self, function: &Function) -> bool {
        self.functions.contains(&function.name.name)
    }

    /// Whether this project has deployed the function without an application. Many projects have a function `web`, so
    /// it must not serve only other hosts.
    fn recognizes(&self, catalog: &Catalog, function: &Function) -> bool {
        let name = &function.name;
        let resource = Resource { kind: ResourceKind::Function, name: name.name.clone() };
        if !self.lists(function) || catalog.owner_of_resource(&name.namespace, &resource).is_some() {
            return false;
        }
        let served: Vec<_> = catalog.routes_to(name).filter_map(|route| route.spec.host.as_ref()).collect();
        self.hosts.is_empty() || served.is_empty() || served.into_iter().any(|host| self.hosts.contains(host))
    }
}

fn check_unused(catalog: &Catalog, namespace: &Label) -> Result<(), ApiError> {
    if let Some(owner) = catalog.apps_in(namespace).next() {
        return Err(Catalog::namespace_taken(&owner.name).into());
    }
    let Some(function) = catalog.functions_in(namespace).next() else { return Ok(()) };
    let why = format!(
        "namespace {namespace} belongs to the project of the function {}, with its secrets and data",
        function.name.name
    );
    Err(ApiError::new(Code::Conflict, why))
}
