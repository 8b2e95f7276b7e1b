//! The settings of a function as users write and read them: in the manifest, in JSON and as flags.

use bytesize::ByteSize;
use serde::{Serialize, Serializer};
use utoipa::{
    ToSchema,
    openapi::{Object, ObjectBuilder, Type, schema::SchemaType},
};

use super::{ArtifactRef, AsyncPolicy, FunctionSpec, Limits, ProcessSpec, QueueLimits, RuntimeKind, RuntimeName};

/// Defines a struct with the given fields, followed by all settings of a function, and its method `settings()`. The
/// manifest, the REST documents with their schemas, the flags of `onrush deploy` and `onrush describe` follow from the
/// list in this macro.
///
/// The first line says which derives the struct has, and so which attributes its settings get. Users of `serde` need
/// `humantime-serde`; users of `clap` need the functions `parse_duration` and `parse_size` in scope.
///
/// A macro, because serde cannot report unknown keys with their line if a struct is flattened into another one.
#[macro_export]
macro_rules! with_function_settings {
    ($($definition:tt)*) => {
        $crate::append_settings! {
            { $($definition)* }

            /// The engine of a script: snapshot, or v8 for speed and Node's modules. Default: snapshot, if it can run the code.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[arg(long, value_name = "ENGINE", requires = "code")]
            engine: Option<$crate::ScriptEngine>,
            /// Time limit of a call, queueing included, such as 5s. Default: 30s.
            #[serde(default, with = "humantime_serde")]
            #[schema(value_type = Option<String>)]
            #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "code")]
            timeout: Option<::std::time::Duration>,
            /// Memory of an instance, such as 64MiB. Default: 128MiB.
            #[serde(default, serialize_with = "serialize_size")]
            #[schema(schema_with = $crate::FunctionSettings::memory_schema)]
            #[arg(long, value_name = "SIZE", value_parser = parse_size, requires = "code")]
            memory: Option<::bytesize::ByteSize>,
            /// Maximum concurrent calls in the whole cluster. Default: no limit.
            #[serde(default)]
            #[arg(long, value_name = "CALLS", value_parser = clap::value_parser!(u32).range(1..), requires = "code")]
            concurrency: Option<u32>,
            /// Number of calls after which an instance is replaced; 0 means a fresh instance for each call.
            #[serde(default)]
            #[arg(long, value_name = "CALLS", default_value_t = 0, requires = "code")]
            reuse: u32,
            /// The function streams its responses: after the response head, an idle limit replaces the timeout.
            #[serde(default)]
            #[arg(long, requires = "code")]
            streaming: bool,
            /// Running a call twice is harmless, so Onrush may retry it.
            #[serde(default)]
            #[arg(long, requires = "code")]
            idempotent: bool,
            /// The program is an HTTP server that listens on $PORT.
            #[serde(default)]
            #[arg(long, requires = "program")]
            http: bool,
            /// Maximum concurrent calls in a process. Default: 1, or 80 for an HTTP server.
            #[serde(default, alias = "instance-concurrency")]
            #[arg(long, value_name = "CALLS", value_parser = clap::value_parser!(u32).range(1..), requires = "program")]
            instance_concurrency: Option<u32>,
            /// Number of processes that each node keeps running in advance.
            #[serde(default)]
            #[arg(long, value_name = "PROCESSES", default_value_t = 0, requires = "program")]
            warm: u32,
            /// Whether the last idle process is frozen instead of ended. Default: true.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[arg(skip)]
            freeze: Option<bool>,
            /// A shell command that starts the program, instead of `bootstrap` or the image's command.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[arg(long, value_name = "COMMAND", requires = "program")]
            command: Option<String>,
            /// The function that a managed runtime calls with Lambda's events, such as app.handler.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[arg(long, value_name = "FILE.FUNCTION", requires = "program")]
            handler: Option<String>,
            /// A server gets calls only after a GET of this path has succeeded.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[arg(long, value_name = "PATH", requires = "program")]
            ready: Option<String>,
            /// The cookie or header that names a session, whose calls then stay in one process.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[arg(skip)]
            affinity: Option<$crate::Affinity>,
            /// The port of an image's server. Default: it is detected.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[arg(long, value_name = "PORT", requires = "program")]
            port: Option<u16>,
            /// The user that an image runs as, such as root. Default: the image's user, or 1000 instead of root.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[arg(long, value_name = "USER", requires = "program")]
            user: Option<String>,
            /// How long a process may take to become ready. Default: 60s for a server, else 10s.
            #[serde(default, alias = "start-timeout", with = "humantime_serde", skip_serializing_if = "Option::is_none")]
            #[schema(value_type = Option<String>)]
            #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "program")]
            start_timeout: Option<::std::time::Duration>,
            /// How long a process may take to exit after its stop signal, before it is killed.
            #[serde(default, alias = "stop-timeout", with = "humantime_serde", skip_serializing_if = "Option::is_none")]
            #[schema(value_type = Option<String>)]
            #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "program")]
            stop_timeout: Option<::std::time::Duration>,
            /// Whether the sandbox has an init process; with false, the program is process 1. Default: true.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[arg(skip)]
            init: Option<bool>,
            /// The program runs as in a container: without the variables of Lambda, and isolated under `onrush dev`.
            #[serde(default, skip_serializing_if = "std::ops::Not::not")]
            #[arg(long, requires = "program")]
            container: bool,
            /// Paths whose files may vanish at any time, such as .cache; . for all. The rest of a package is read-only.
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            #[arg(long, value_name = "PATH", requires = "program")]
            scratch: Vec<String>,
            /// A shell command that runs once in the sandbox of a new version, before that goes live.
            #[serde(default, alias = "before-release", skip_serializing_if = "Option::is_none")]
            #[arg(long, value_name = "COMMAND", requires = "program")]
            before_release: Option<String>,
            /// Environment variables.
            #[serde(default)]
            #[arg(skip)]
            environment: ::std::collections::BTreeMap<String, String>,
            /// Secrets that the function gets as environment variables: s3-key as S3_KEY.
            #[serde(default)]
            #[arg(long = "secret", value_name = "NAME", requires = "code")]
            secrets: Vec<String>,
            /// Hosts that the function may call, such as `https://images.example.com` or `https://*.example.com`.
            #[serde(default)]
            #[arg(long, value_name = "URL", requires = "code")]
            egress: Vec<String>,
            /// Each node stores the responses to the function's outgoing requests, as far as their headers allow it.
            #[serde(default, alias = "fetch-cache", skip_serializing_if = "std::ops::Not::not")]
            #[arg(long, requires = "code")]
            fetch_cache: bool,
            /// The nodes resize the function's pictures at /cdn-cgi/image/, and its code gets env.IMAGES.
            #[serde(
                default,
                deserialize_with = "onrush_types::Pictures::deserialize_setting",
                skip_serializing_if = "Option::is_none"
            )]
            #[arg(skip)]
            pictures: Option<$crate::Pictures>,
            /// Requests that a script handles before its snapshot, such as "GET /health". JSON may follow as the body.
            #[serde(default, alias = "warm-up", skip_serializing_if = "Vec::is_empty")]
            #[arg(long, value_name = "REQUEST", requires = "code")]
            warm_up: Vec<String>,
            /// Key-value and object stores of the function's namespace that the function may use.
            #[serde(default)]
            #[arg(long = "store", value_name = "NAME", requires = "code")]
            stores: Vec<String>,
            /// Functions of the same namespace that the function may call, also asynchronously.
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            #[arg(long = "call", value_name = "FUNCTION", requires = "code")]
            calls: Vec<String>,
            /// Workflows of the same namespace that the function may start and signal.
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            #[arg(long = "workflow", value_name = "NAME", requires = "code")]
            workflows: Vec<String>,
            /// Channels of the same namespace that the function may publish to and subscribe clients to.
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            #[arg(long = "channel", value_name = "NAME", requires = "code")]
            channels: Vec<String>,
            /// Databases of the same namespace that the function may query. A manifest declares them.
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            #[arg(long = "database", value_name = "NAME", requires = "code")]
            databases: Vec<String>,
            /// How often a failed asynchronous call is repeated; 0 for functions that must not run twice. Default: 2.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[arg(long, value_name = "TIMES", requires = "code")]
            retries: Option<u32>,
            /// How long an asynchronous call is tried before it becomes a dead letter. Default: 6h.
            #[serde(default, alias = "max-age", with = "humantime_serde", skip_serializing_if = "Option::is_none")]
            #[schema(value_type = Option<String>)]
            #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "code")]
            max_age: Option<::std::time::Duration>,
            /// A function or a URL that gets the results of asynchronous calls.
            #[serde(default, alias = "on-success", skip_serializing_if = "Option::is_none")]
            #[arg(long, value_name = "FUNCTION_OR_URL", requires = "code")]
            on_success: Option<String>,
            /// A function or a URL that is notified of asynchronous calls that have become dead letters.
            #[serde(default, alias = "on-failure", skip_serializing_if = "Option::is_none")]
            #[arg(long, value_name = "FUNCTION_OR_URL", requires = "code")]
            on_failure: Option<String>,
            /// Rate and concurrency of asynchronous calls, in all and per key.
            #[serde(default, skip_serializing_if = "QueueLimits::is_unlimited")]
            #[arg(skip)]
            queue: $crate::QueueLimits,
            /// Data that the deployer wants to read back.
            #[serde(default)]
            #[arg(skip)]
            annotations: ::std::collections::BTreeMap<String, String>,
        }
    };
}

/// Expands [`with_function_settings`]: keeps only the attributes that a derive of the struct declares.
#[doc(hidden)]
#[macro_export]
macro_rules! append_settings {
    (
        {
            serde = $has_serde:tt, utoipa = $has_utoipa:tt, clap = $has_clap:tt;
            $(#[$($attribute:tt)*])* $visibility:vis struct $name:ident { $($own_fields:tt)* }
        }
        $(#[doc = $doc:tt] #[serde $serde:tt] $(#[schema $schema:tt])? #[arg $arg:tt] $field:ident: $type:ty,)*
    ) => {
        $(#[$($attribute)*])*
        $visibility struct $name {
            $($own_fields)*
            $(
                #[doc = $doc]
                #[cfg_attr($has_serde, serde $serde)]
                $(#[cfg_attr($has_utoipa, schema $schema)])?
                #[cfg_attr($has_clap, arg $arg)]
                $visibility $field: $type,
            )*
        }

        impl $name {
            /// The field names of the settings, in the order in which they are shown.
            #[allow(dead_code, reason = "not every struct lists its settings")]
            $visibility const SETTING_NAMES: &[&str] = &[$(stringify!($field)),*];

            /// The settings without the struct's own fields.
            $visibility fn settings(&self) -> $crate::FunctionSettings {
                $crate::FunctionSettings { $($field: Clone::clone(&self.$field)),* }
            }
        }
    };
}

with_function_settings! {
    serde = true, utoipa = true, clap = false;
    /// Everything about a version of a function except its code.
    #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, ToSchema)]
    pub struct FunctionSettings {}
}

impl FunctionSettings {
    /// The spec of a version with this code. Missing settings have their defaults.
    pub fn into_spec(self, runtime: impl Into<RuntimeName>, artifact: ArtifactRef) -> FunctionSpec {
        let runtime = runtime.into();
        let mut process = ProcessSpec {
            http: self.http,
            calls: self.instance_concurrency,
            warm: self.warm,
            freeze: self.freeze.unwrap_or(true),
            command: self.command,
            handler: self.handler,
            ready: self.ready,
            affinity: self.affinity,
            port: self.port,
            user: self.user,
            start_timeout: self.start_timeout,
            stop_timeout: self.stop_timeout,
            init: self.init.unwrap_or(true),
            container: self.container,
            scratch: Some(self.scratch).filter(|paths| !paths.is_empty()),
            before_release: self.before_release,
            managed: runtime.managed(),
            ..ProcessSpec::default()
        };
        process.http |= process.implies_http();

        let defaults = Limits::default();
        FunctionSpec {
            runtime: runtime.kind(),
            engine: self.engine.unwrap_or_default(),
            artifact,
            limits: Limits {
                timeout: self.timeout.unwrap_or(defaults.timeout),
                memory: self.memory.map_or(defaults.memory, |memory| memory.as_u64()),
                concurrency: self.concurrency,
                reuse: self.reuse,
                streaming: self.streaming,
            },
            environment: self.environment,
            secrets: self.secrets,
            egress: self.egress,
            stores: self.stores,
            calls: self.calls,
            workflows: self.workflows,
            channels: self.channels,
            databases: self.databases,
            assets: (runtime.kind() == RuntimeKind::Static).then_some(artifact),
            asset_parts: Vec::new(),
            code_parts: Vec::new(),
            warm_up: self.warm_up,
            fetch_cache: self.fetch_cache,
            pictures: self.pictures,
            idempotent: self.idempotent,
            process,
            async_policy: AsyncPolicy {
                retries: self.retries,
                max_age: self.max_age,
                on_success: self.on_success,
                on_failure: self.on_failure,
                queue: self.queue,
            },
            annotations: self.annotations,
        }
    }

    /// The schema of `memory`, which has two forms.
    pub fn memory_schema() -> Object {
        ObjectBuilder::new()
            .schema_type(SchemaType::from_iter([Type::String, Type::Integer, Type::Null]))
            .description(Some("Memory of an instance: a size such as 64MiB, or a number of bytes. Default: 128MiB."))
            .build()
    }
}

fn serialize_size<S: Serializer>(size: &Option<ByteSize>, serializer: S) -> Result<S::Ok, S::Error> {
    size.map(|size| format_exact_size(size.as_u64())).serialize(serializer)
}

/// Formats a number of bytes in the largest unit that needs no rounding.
fn format_exact_size(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
    let fits = |shift: &u32| bytes != 0 && bytes.trailing_zeros() >= *shift;
    match units.into_iter().find(|(shift, _)| fits(shift)) {
        Some((shift, unit)) => format!("{}{unit}", bytes >> shift),
        None => format!("{bytes}B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_read_back_exactly() {
        for bytes in [1, 1023, 1024, 64 << 10, 128 << 20, (128 << 20) + 1, 4 << 30] {
            let text = format_exact_size(bytes);
            assert_eq!(text.parse::<ByteSize>().unwrap().as_u64(), bytes, "{text}");
        }
        assert_eq!(format_exact_size(128 << 20), "128MiB");
    }
}
