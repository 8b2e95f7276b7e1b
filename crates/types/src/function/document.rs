//! The settings of a function as users write them, in TOML and in JSON.

/// Defines a document that describes a function: the given fields, followed by all settings of a function. The manifest
/// and the REST API use it, so that both know the same keys.
///
/// A macro, because serde cannot report unknown keys with their line if a struct is flattened into another one. Users
/// of the macro need `serde`, `humantime-serde` and `bytesize`.
#[macro_export]
macro_rules! function_document {
    ($(#[$attribute:meta])* $visibility:vis struct $name:ident { $($own_fields:tt)* }) => {
        $(#[$attribute])*
        #[derive(::serde::Deserialize)]
        #[serde(deny_unknown_fields)]
        $visibility struct $name {
            $($own_fields)*
            /// Time limit of a call, such as `5s`.
            #[serde(default, with = "humantime_serde")]
            timeout: Option<::std::time::Duration>,
            /// Memory of an instance, such as `128MiB`.
            #[serde(default)]
            memory: Option<::bytesize::ByteSize>,
            /// Maximum concurrent calls in the whole cluster.
            #[serde(default)]
            concurrency: Option<u32>,
            /// Number of calls after which an instance is replaced; 0 means a fresh instance for each call.
            #[serde(default)]
            reuse: u32,
            /// Whether an idle limit replaces the timeout after the response head.
            #[serde(default)]
            streaming: bool,
            /// Whether running a call twice is harmless.
            #[serde(default)]
            idempotent: bool,
            /// Environment variables.
            #[serde(default)]
            environment: ::std::collections::BTreeMap<String, String>,
            /// Names of the secrets that the function gets.
            #[serde(default)]
            secrets: Vec<String>,
            /// Hosts that the function may call.
            #[serde(default)]
            egress: Vec<String>,
            /// Names of the key-value and object stores that the function may use.
            #[serde(default)]
            stores: Vec<String>,
            /// Whether the program is an HTTP server that listens on `$PORT`.
            #[serde(default)]
            http: bool,
            /// Maximum concurrent calls in a process.
            #[serde(default, alias = "instance-concurrency")]
            instance_concurrency: Option<u32>,
            /// Number of processes that each node keeps running in advance.
            #[serde(default)]
            warm: u32,
            /// Whether the last idle process is frozen instead of ended.
            #[serde(default)]
            freeze: Option<bool>,
            /// How often an asynchronous call is repeated after a failure.
            #[serde(default)]
            retries: Option<u32>,
            /// How long an asynchronous call is tried, such as `6h`.
            #[serde(default, alias = "max-age", with = "humantime_serde")]
            max_age: Option<::std::time::Duration>,
            /// A function or a URL that gets the results of asynchronous calls.
            #[serde(default, alias = "on-success")]
            on_success: Option<String>,
            /// A function or a URL that learns of asynchronous calls that have failed for good.
            #[serde(default, alias = "on-failure")]
            on_failure: Option<String>,
            /// Rate and concurrency of asynchronous calls, in all and per key.
            #[serde(default)]
            queue: $crate::QueueLimits,
            /// Data that the deployer wants to read back.
            #[serde(default)]
            annotations: $crate::Annotations,
        }

        impl $name {
            /// The spec of a version with this code. Missing settings have their defaults.
            fn to_spec(&self, runtime: $crate::RuntimeKind, artifact: $crate::ArtifactRef) -> $crate::FunctionSpec {
                let defaults = $crate::Limits::default();
                $crate::FunctionSpec {
                    runtime,
                    artifact,
                    limits: $crate::Limits {
                        timeout: self.timeout.unwrap_or(defaults.timeout),
                        memory: self.memory.map_or(defaults.memory, |memory| memory.as_u64()),
                        concurrency: self.concurrency,
                        reuse: self.reuse,
                        streaming: self.streaming,
                    },
                    environment: self.environment.clone(),
                    secrets: self.secrets.clone(),
                    egress: self.egress.clone(),
                    stores: self.stores.clone(),
                    idempotent: self.idempotent,
                    process: $crate::ProcessSpec {
                        http: self.http,
                        calls: self.instance_concurrency,
                        warm: self.warm,
                        freeze: self.freeze.unwrap_or(true),
                    },
                    async_policy: $crate::AsyncPolicy {
                        retries: self.retries,
                        max_age: self.max_age,
                        on_success: self.on_success.clone(),
                        on_failure: self.on_failure.clone(),
                        queue: self.queue,
                    },
                    annotations: self.annotations.clone(),
                }
            }
        }
    };
}
