//! The table of all REST endpoints, from which the router and `/openapi.json` are generated.

mod access;
mod async_calls;
mod cluster;
mod secrets;
mod stats;
mod stores;
mod triggers;
mod workflows;

/// A method on a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Endpoint {
    ListAll,
    List,
    Describe,
    Deploy,
    Remove,
    Logs,
    Upload,
    Download,
    Invoke,
    StartCall,
    ListCalls,
    DescribeCall,
    CancelCall,
    CallResult,
    ListDeadLetters,
    RedriveDeadLetters,
    PurgeDeadLetters,
    GetBacklog,
    GetPaused,
    PauseCalls,
    ResumeCalls,
    DescribeHeld,
    ReleaseHeld,
    CallbackKeys,
    ListTriggers,
    SetTriggers,
    RunSchedule,
    PauseSchedule,
    ResumeSchedule,
    ListWorkflows,
    SetWorkflow,
    RemoveWorkflow,
    StartRun,
    ListRuns,
    DescribeRun,
    CancelRun,
    ResumeRun,
    SignalRun,
    Publish,
    Unpublish,
    ListAliases,
    SetAlias,
    RemoveAlias,
    Rollback,
    ListAllRoutes,
    ListRoutes,
    DescribeRoute,
    SetRoute,
    RemoveRoute,
    Filters,
    ListAllSecrets,
    ListSecrets,
    SetSecret,
    RemoveSecret,
    ListStores,
    ListKeys,
    GetKey,
    SetKey,
    AddToKey,
    DeleteKey,
    ListObjects,
    GetObject,
    PutObject,
    DeleteObject,
    SignObject,
    Cluster,
    Stats,
    Audit,
    SetVoters,
    Upgrade,
    RotateKeys,
    Drain,
    Undrain,
    Cordon,
    Uncordon,
    CheckNode,
    RemoveNode,
    OpenApi,
    Metrics,
    Healthz,
    Readyz,
}

/// The description of an endpoint.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EndpointSpec {
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    pub(crate) summary: &'static str,
    /// Query parameters and their JSON types.
    pub(crate) query: &'static [(&'static str, &'static str)],
    /// Request headers and their meaning.
    pub(crate) headers: &'static [(&'static str, &'static str)],
    pub(crate) request: RequestBody,
    pub(crate) response: ResponseBody,
    /// Whether the response has an `etag`.
    pub(crate) has_etag: bool,
    /// Possible error statuses, beside those of [`Endpoint::access_errors`].
    pub(crate) errors: &'static [u16],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestBody {
    Empty,
    /// JSON with this schema.
    Json(&'static str),
    Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResponseBody {
    /// JSON with this schema.
    Json(&'static str),
    /// The same with status 202.
    Accepted(&'static str),
    /// An array of such documents.
    Array(&'static str),
    /// One JSON document per line.
    Lines(&'static str),
    /// A JSON document, or with `follow` one per line.
    JsonOrLines(&'static str),
    Text,
    /// None: the status is 204.
    Empty,
    /// The reply of a function, an artifact or a stored value.
    Any,
}

const READ: &[u16] = &[400, 503];
const READ_ONE: &[u16] = &[400, 404, 503];
const WRITE: &[u16] = &[400, 404, 409, 502, 503];
const CHANGE: ResponseBody = ResponseBody::Json("Change");
const FRESH: (&str, &str) = ("fresh", "boolean");
const REQUEST_ID: (&str, &str) = ("request_id", "string");

impl Endpoint {
    pub(crate) const ALL: [Self; 81] = [
        Self::ListAll,
        Self::List,
        Self::Describe,
        Self::Deploy,
        Self::Remove,
        Self::Logs,
        Self::Upload,
        Self::Download,
        Self::Invoke,
        Self::StartCall,
        Self::ListCalls,
        Self::DescribeCall,
        Self::CancelCall,
        Self::CallResult,
        Self::ListDeadLetters,
        Self::RedriveDeadLetters,
        Self::PurgeDeadLetters,
        Self::GetBacklog,
        Self::GetPaused,
        Self::PauseCalls,
        Self::ResumeCalls,
        Self::DescribeHeld,
        Self::ReleaseHeld,
        Self::CallbackKeys,
        Self::ListTriggers,
        Self::SetTriggers,
        Self::RunSchedule,
        Self::PauseSchedule,
        Self::ResumeSchedule,
        Self::ListWorkflows,
        Self::SetWorkflow,
        Self::RemoveWorkflow,
        Self::StartRun,
        Self::ListRuns,
        Self::DescribeRun,
        Self::CancelRun,
        Self::ResumeRun,
        Self::SignalRun,
        Self::Publish,
        Self::Unpublish,
        Self::ListAliases,
        Self::SetAlias,
        Self::RemoveAlias,
        Self::Rollback,
        Self::ListAllRoutes,
        Self::ListRoutes,
        Self::DescribeRoute,
        Self::SetRoute,
        Self::RemoveRoute,
        Self::Filters,
        Self::ListAllSecrets,
        Self::ListSecrets,
        Self::SetSecret,
        Self::RemoveSecret,
        Self::ListStores,
        Self::ListKeys,
        Self::GetKey,
        Self::SetKey,
        Self::AddToKey,
        Self::DeleteKey,
        Self::ListObjects,
        Self::GetObject,
        Self::PutObject,
        Self::DeleteObject,
        Self::SignObject,
        Self::Cluster,
        Self::Stats,
        Self::Audit,
        Self::SetVoters,
        Self::Upgrade,
        Self::RotateKeys,
        Self::Drain,
        Self::Undrain,
        Self::Cordon,
        Self::Uncordon,
        Self::CheckNode,
        Self::RemoveNode,
        Self::OpenApi,
        Self::Metrics,
        Self::Healthz,
        Self::Readyz,
    ];

    /// The description of this endpoint.
    pub(crate) const fn spec(self) -> EndpointSpec {
        match self {
            Self::ListAll | Self::List | Self::Describe | Self::Logs | Self::Download => self.function_read_spec(),
            Self::Deploy | Self::Remove | Self::Upload | Self::Invoke => self.function_write_spec(),
            Self::StartCall | Self::ListCalls | Self::DescribeCall | Self::CancelCall | Self::CallResult => {
                self.call_spec()
            }
            Self::ListDeadLetters | Self::RedriveDeadLetters | Self::PurgeDeadLetters => self.dead_letter_spec(),
            Self::GetBacklog | Self::GetPaused | Self::PauseCalls | Self::ResumeCalls | Self::CallbackKeys => {
                self.queue_spec()
            }
            Self::DescribeHeld | Self::ReleaseHeld => self.held_spec(),
            Self::ListWorkflows | Self::SetWorkflow | Self::RemoveWorkflow => self.workflow_spec(),
            Self::StartRun | Self::ListRuns => self.runs_spec(),
            Self::DescribeRun | Self::CancelRun | Self::ResumeRun | Self::SignalRun => self.run_spec(),
            Self::Publish | Self::Unpublish => self.release_spec(),
            Self::ListAliases | Self::SetAlias | Self::RemoveAlias | Self::Rollback => self.alias_spec(),
            Self::ListAllRoutes
            | Self::ListRoutes
            | Self::DescribeRoute
            | Self::SetRoute
            | Self::RemoveRoute
            | Self::Filters => self.route_spec(),
            Self::ListAllSecrets | Self::ListSecrets | Self::SetSecret | Self::RemoveSecret => self.secret_spec(),
            Self::ListStores | Self::ListKeys | Self::GetKey => self.store_read_spec(),
            Self::SetKey | Self::AddToKey | Self::DeleteKey => self.store_write_spec(),
            Self::ListObjects | Self::GetObject | Self::PutObject | Self::DeleteObject | Self::SignObject => {
                self.object_spec()
            }
            Self::Drain | Self::Undrain | Self::Cordon | Self::Uncordon => self.node_spec(),
            Self::Stats => Self::stats_spec(),
            Self::ListTriggers | Self::SetTriggers | Self::RunSchedule | Self::PauseSchedule | Self::ResumeSchedule => {
                self.trigger_spec()
            }
            Self::Cluster
            | Self::Audit
            | Self::SetVoters
            | Self::Upgrade
            | Self::RotateKeys
            | Self::CheckNode
            | Self::RemoveNode => self.cluster_spec(),
            Self::OpenApi | Self::Metrics | Self::Healthz | Self::Readyz => self.monitoring_spec(),
        }
    }

    const fn monitoring_spec(self) -> EndpointSpec {
        match self {
            Self::OpenApi => read("/openapi.json", "This document", ResponseBody::Json("Any")),
            Self::Metrics => read("/metrics", "Metrics in Prometheus' text format", ResponseBody::Text),
            Self::Healthz => read("/healthz", "Whether the process answers", ResponseBody::Text),
            _ => {
                EndpointSpec { errors: &[503], ..read("/readyz", "Whether the node accepts calls", ResponseBody::Text) }
            }
        }
    }

    const fn function_read_spec(self) -> EndpointSpec {
        const ONE: &str = "/v1/namespaces/{namespace}/functions/{name}";
        match self {
            Self::List => EndpointSpec {
                query: &[FRESH],
                errors: READ,
                ..read(
                    "/v1/namespaces/{namespace}/functions",
                    "Functions of one namespace, by name",
                    ResponseBody::Array("Function"),
                )
            },
            Self::Describe => EndpointSpec {
                query: &[FRESH],
                errors: READ_ONE,
                ..read(ONE, "One function with its versions", ResponseBody::Json("Function"))
            },
            Self::Logs => EndpointSpec {
                query: &[("tail", "integer"), ("follow", "boolean")],
                errors: READ_ONE,
                ..read(
                    "/v1/namespaces/{namespace}/functions/{name}/logs",
                    "The function's log from all nodes, one JSON document per line",
                    ResponseBody::Lines("LogLine"),
                )
            },
            Self::Download => EndpointSpec {
                errors: READ_ONE,
                ..read(
                    "/v1/artifacts/{digest}",
                    "The code of a function that the caller may deploy, if this node has a copy",
                    ResponseBody::Any,
                )
            },
            _ => EndpointSpec {
                query: &[FRESH],
                errors: READ,
                ..read("/v1/functions", "Functions of all namespaces, by name", ResponseBody::Array("Function"))
            },
        }
    }

    const fn function_write_spec(self) -> EndpointSpec {
        const ONE: &str = "/v1/namespaces/{namespace}/functions/{name}";
        match self {
            Self::Deploy => EndpointSpec {
                request: RequestBody::Json("Deploy"),
                response: ResponseBody::Json("Deployed"),
                errors: &[400, 404, 409, 413, 500, 502, 503, 504],
                ..write("PUT", ONE, "Deploys a new version; its artifact must be uploaded first")
            },
            Self::Upload => EndpointSpec {
                request: RequestBody::Bytes,
                response: ResponseBody::Json("Artifact"),
                errors: &[400, 413, 500, 503],
                ..write("PUT", "/v1/artifacts/{digest}", "Uploads an artifact; digest is the sha256 of its bytes")
            },
            Self::Invoke => EndpointSpec {
                query: &[("path", "string"), ("method", "string"), ("qualifier", "string")],
                request: RequestBody::Bytes,
                response: ResponseBody::Any,
                errors: &[400, 404, 413, 429, 500, 502, 503, 504],
                ..write(
                    "POST",
                    "/v1/namespaces/{namespace}/functions/{name}/invoke",
                    "Calls a function and returns its reply with its status",
                )
            },
            _ => EndpointSpec {
                query: &[REQUEST_ID, ("with_routes", "boolean")],
                response: ResponseBody::Json("Removed"),
                ..write(
                    "DELETE",
                    ONE,
                    "Removes a function with all its versions, and with its routes if with_routes is set",
                )
            },
        }
    }

    const fn release_spec(self) -> EndpointSpec {
        match self {
            Self::Publish => EndpointSpec {
                query: &[REQUEST_ID],
                response: ResponseBody::Json("Published"),
                ..write(
                    "POST",
                    "/v1/namespaces/{namespace}/functions/{name}/releases",
                    "Publishes the newest version, so that it is retained; repeating this changes nothing",
                )
            },
            _ => EndpointSpec {
                query: &[REQUEST_ID],
                ..write(
                    "DELETE",
                    "/v1/namespaces/{namespace}/functions/{name}/releases/{release}",
                    "Withdraws a release; its version is dropped after later deploys",
                )
            },
        }
    }

    const fn alias_spec(self) -> EndpointSpec {
        const ALL: &str = "/v1/namespaces/{namespace}/functions/{name}/aliases";
        const ONE: &str = "/v1/namespaces/{namespace}/functions/{name}/aliases/{alias}";
        match self {
            Self::ListAliases => EndpointSpec {
                query: &[FRESH],
                errors: READ_ONE,
                ..read(ALL, "Aliases of one function, by name", ResponseBody::Array("Alias"))
            },
            Self::SetAlias => EndpointSpec {
                request: RequestBody::Json("SetAlias"),
                response: ResponseBody::Json("AliasSet"),
                errors: &[400, 404, 409, 413, 502, 503],
                ..write("PUT", ONE, "Sets the target of an alias: one version, or several by weight")
            },
            Self::Rollback => EndpointSpec {
                query: &[REQUEST_ID],
                response: ResponseBody::Json("AliasSet"),
                ..write(
                    "POST",
                    "/v1/namespaces/{namespace}/functions/{name}/aliases/{alias}/rollback",
                    "Resets an alias to the last version that had all of its calls",
                )
            },
            _ => EndpointSpec { query: &[REQUEST_ID], ..write("DELETE", ONE, "Removes an alias") },
        }
    }

    const fn route_spec(self) -> EndpointSpec {
        const ONE: &str = "/v1/namespaces/{namespace}/routes/{name}";
        match self {
            Self::ListAllRoutes => EndpointSpec {
                query: &[FRESH],
                errors: READ,
                ..read("/v1/routes", "Routes of all namespaces, by name", ResponseBody::Array("Route"))
            },
            Self::ListRoutes => EndpointSpec {
                query: &[FRESH],
                errors: READ,
                ..read(
                    "/v1/namespaces/{namespace}/routes",
                    "Routes of one namespace, by name",
                    ResponseBody::Array("Route"),
                )
            },
            Self::DescribeRoute => EndpointSpec {
                query: &[FRESH],
                errors: READ_ONE,
                ..read(ONE, "One route", ResponseBody::Json("Route"))
            },
            Self::SetRoute => EndpointSpec {
                request: RequestBody::Json("SetRoute"),
                response: ResponseBody::Json("RouteSet"),
                errors: &[400, 404, 409, 413, 502, 503],
                ..write("PUT", ONE, "Creates or replaces a route")
            },
            Self::Filters => read(
                "/v1/filters",
                "The available filters, in the order in which they run",
                ResponseBody::Array("Filter"),
            ),
            _ => EndpointSpec { query: &[REQUEST_ID], ..write("DELETE", ONE, "Removes a route") },
        }
    }
}

const fn read(path: &'static str, summary: &'static str, response: ResponseBody) -> EndpointSpec {
    EndpointSpec { response, errors: &[], ..write("GET", path, summary) }
}

const fn write(method: &'static str, path: &'static str, summary: &'static str) -> EndpointSpec {
    EndpointSpec {
        method,
        path,
        summary,
        query: &[],
        headers: &[],
        request: RequestBody::Empty,
        response: CHANGE,
        has_etag: false,
        errors: WRITE,
    }
}
