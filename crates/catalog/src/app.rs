//! Applications: the functions, routes, triggers, workflows and databases of one manifest, and their last releases.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use onrush_types::{
    DatabaseName, DatabaseSpec, FunctionName, FunctionSpec, Label, Revision, RouteName, RouteSpec, TriggerSpec,
    WorkflowName, WorkflowSpec,
};

use crate::{Catalog, FunctionVersion};

/// Number of releases of an application that are retained with their code.
pub const APP_RELEASES_KEPT: usize = 10;

/// Maximum number of applications in a namespace.
pub const APPS_PER_NAMESPACE: usize = 100;

/// Maximum number of workflows that releases define in a namespace.
pub const WORKFLOWS_PER_NAMESPACE: usize = 1_000;

/// An application's full name; written `name.namespace`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AppName {
    /// The namespace of all its resources.
    pub namespace: Label,
    /// The name within the namespace.
    pub name: Label,
}

impl fmt::Display for AppName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.name, self.namespace)
    }
}

/// What an application can own. Triggers belong to their function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceKind {
    /// A function with its versions and triggers.
    Function,
    /// A route.
    Route,
    /// The definition of a workflow.
    Workflow,
    /// The definition of a database. It sorts last, so that it is removed after the functions that list it.
    Database,
}

impl ResourceKind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Function, Self::Route, Self::Workflow, Self::Database];

    /// The name in messages and on disk.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Function => "function",
            Self::Route => "route",
            Self::Workflow => "workflow",
            Self::Database => "database",
        }
    }
}

/// A function, route, workflow or database within a namespace.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource {
    /// What it is.
    pub kind: ResourceKind,
    /// Its name within the namespace.
    pub name: Label,
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.name(), self.name)
    }
}

/// A route of a release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReleaseRoute {
    /// The definition.
    pub spec: RouteSpec,
    /// Whether its filters need an idempotent function, as determined by the proposer.
    pub needs_idempotence: bool,
}

/// Everything in a release beside its functions.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReleaseBindings {
    /// Routes by name.
    pub routes: BTreeMap<Label, ReleaseRoute>,
    /// Triggers by function and name. A function of the release without an entry has none.
    pub triggers: BTreeMap<Label, BTreeMap<Label, TriggerSpec>>,
    /// Workflows by name.
    pub workflows: BTreeMap<Label, WorkflowSpec>,
    /// Databases by name.
    pub databases: BTreeMap<Label, DatabaseSpec>,
}

/// What a manifest defines.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReleaseContent {
    /// Functions by name.
    pub functions: BTreeMap<Label, FunctionSpec>,
    /// What calls them, and what they use.
    pub bindings: ReleaseBindings,
}

impl ReleaseContent {
    /// Its functions, routes, workflows and databases.
    pub fn resources(&self) -> BTreeSet<Resource> {
        let of_kind = |kind| move |name: &Label| Resource { kind, name: name.clone() };
        let functions = self.functions.keys().map(of_kind(ResourceKind::Function));
        let routes = self.bindings.routes.keys().map(of_kind(ResourceKind::Route));
        let workflows = self.bindings.workflows.keys().map(of_kind(ResourceKind::Workflow));
        let databases = self.bindings.databases.keys().map(of_kind(ResourceKind::Database));
        functions.chain(routes).chain(workflows).chain(databases).collect()
    }
}

/// Where a release comes from.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReleaseOrigin {
    /// The principal that made it.
    pub author: String,
    /// The commit of the source, as the client names it; may be empty.
    pub commit: String,
    /// For a rollback: the number of the release that it restores.
    pub restores: Option<u64>,
}

/// A request to make a release: all of it takes effect, or nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReleasePlan {
    /// The namespace of all names in the plan.
    pub namespace: Label,
    /// The application that owns the content. Without one, nothing else changes and no release is recorded.
    pub app: Option<Label>,
    /// What is created or replaced.
    pub content: ReleaseContent,
    /// Recorded with the release.
    pub origin: ReleaseOrigin,
    /// Whether resources of the application that the content lacks are removed. Otherwise only routes and triggers are.
    pub prune: bool,
    /// Whether routes and triggers may have hosts and streams that are not granted to the namespace.
    pub may_use_any_host: bool,
    /// Refuse unless this is the number of the application's newest release; 0 if it has none.
    pub expected: u64,
}

/// A recorded release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppRelease {
    /// 1, 2, 3...
    pub number: u64,
    /// The revision that made it.
    pub revision: Revision,
    /// When that was, in milliseconds since the epoch, by the proposer's clock.
    pub created_ms: u64,
    /// Who made it, and from what.
    pub origin: ReleaseOrigin,
    /// The versions by function. They stay here after their function has dropped them.
    pub functions: BTreeMap<Label, Arc<FunctionVersion>>,
    /// Its routes, triggers, workflows and databases.
    pub bindings: ReleaseBindings,
}

impl AppRelease {
    /// The content that restores this release.
    pub fn content(&self) -> ReleaseContent {
        let functions = self.functions.iter().map(|(name, version)| (name.clone(), version.spec.clone()));
        ReleaseContent { functions: functions.collect(), bindings: self.bindings.clone() }
    }
}

/// An application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct App {
    /// The name.
    pub name: AppName,
    /// The existing resources that its releases have defined, also those that have left the manifest.
    pub owned: BTreeSet<Resource>,
    /// The retained releases, the oldest first. Empty if it has only claimed its namespace.
    pub releases: Vec<Arc<AppRelease>>,
}

impl App {
    /// An application without releases.
    pub const fn new(name: AppName) -> Self {
        Self { name, owned: BTreeSet::new(), releases: Vec::new() }
    }

    /// The number of the newest release.
    pub fn release_number(&self) -> u64 {
        self.releases.last().map_or(0, |release| release.number)
    }

    /// The resources of the newest release.
    pub fn released_resources(&self) -> BTreeSet<Resource> {
        self.releases.last().map(|release| release.content().resources()).unwrap_or_default()
    }
}

impl Catalog {
    /// Applications of one namespace, by name.
    pub fn apps_in(&self, namespace: &Label) -> impl Iterator<Item = &Arc<App>> {
        self.apps.values().filter(move |app| app.name.namespace == *namespace)
    }

    /// The application that owns a resource.
    pub fn owner_of_resource(&self, namespace: &Label, resource: &Resource) -> Option<&Arc<App>> {
        self.apps_in(namespace).find(|app| app.owned.contains(resource))
    }

    /// Whether a resource exists.
    pub fn has_resource(&self, namespace: &Label, resource: &Resource) -> bool {
        let namespace = namespace.clone();
        let name = resource.name.clone();
        match resource.kind {
            ResourceKind::Function => self.functions.contains_key(&FunctionName::new(namespace, name)),
            ResourceKind::Route => self.routes.contains_key(&RouteName::new(namespace, name)),
            ResourceKind::Workflow => self.workflows.contains_key(&WorkflowName::new(namespace, name)),
            ResourceKind::Database => self.databases.contains_key(&DatabaseName::new(namespace, name)),
        }
    }

    /// All versions whose code the cluster keeps: the versions of functions and of retained releases. A version may
    /// occur more than once.
    pub fn retained_versions(&self) -> impl Iterator<Item = &Arc<FunctionVersion>> {
        let releases = self.apps.values().flat_map(|app| &app.releases);
        let of_functions = self.functions.values().flat_map(|function| function.versions.values());
        of_functions.chain(releases.flat_map(|release| release.functions.values()))
    }
}
