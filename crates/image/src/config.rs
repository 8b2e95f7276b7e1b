//! The configuration of an image: <https://github.com/opencontainers/image-spec/blob/main/config.md>.

use std::collections::BTreeMap;

use onrush_types::Digest;
use serde::{Deserialize, Deserializer, de::IgnoredAny};

use crate::ImageError;

const MAX_VOLUMES: usize = 128;
const MAX_VOLUME_PATH_BYTES: usize = 255;

/// What an image says about how it runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImageConfig {
    /// Such as `linux/amd64`.
    pub platform: String,
    /// The first words of the command.
    pub entrypoint: Vec<String>,
    /// The other words.
    pub arguments: Vec<String>,
    /// Variables, in the order in which they were set.
    pub environment: Vec<(String, String)>,
    /// `USER[:GROUP]`, by name or number; empty for root.
    pub user: String,
    /// The directory in which the command starts; empty for the root.
    pub working_directory: String,
    /// The TCP ports of `EXPOSE`, in ascending order.
    pub exposed_ports: Vec<u16>,
    /// The directories of `VOLUME`.
    pub volumes: Vec<String>,
    /// `STOPSIGNAL`, by name or number; empty for SIGTERM.
    pub stop_signal: String,
    /// The sha256 of each layer without its compression, the lowest first.
    pub layer_digests: Vec<Digest>,
}

#[derive(Deserialize)]
struct ConfigDocument {
    #[serde(default)]
    architecture: String,
    #[serde(default)]
    os: String,
    #[serde(default, deserialize_with = "or_default")]
    config: RunDocument,
    rootfs: RootDocument,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct RunDocument {
    #[serde(deserialize_with = "or_default")]
    entrypoint: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    cmd: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    env: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    user: String,
    #[serde(deserialize_with = "or_default")]
    working_dir: String,
    #[serde(deserialize_with = "or_default")]
    exposed_ports: BTreeMap<String, IgnoredAny>,
    #[serde(deserialize_with = "or_default")]
    volumes: BTreeMap<String, IgnoredAny>,
    #[serde(deserialize_with = "or_default")]
    stop_signal: String,
}

#[derive(Deserialize)]
struct RootDocument {
    #[serde(default, deserialize_with = "or_default")]
    diff_ids: Vec<Digest>,
}

/// Builders write `null` for what is not set.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// The processor of this machine, as images name it.
pub const fn host_architecture() -> &'static str {
    if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" }
}

impl ImageConfig {
    /// Maximum size of a configuration, a manifest or an index. Registries have the same limit.
    pub const MAX_BYTES: u64 = 4 << 20;

    /// # Errors
    /// The bytes are not the configuration of a container image.
    pub fn parse(bytes: &[u8]) -> Result<Self, ImageError> {
        let ConfigDocument { architecture, os, config, rootfs } = serde_json::from_slice(bytes).map_err(|error| {
            ImageError::Invalid(format!("expected a container image, but its configuration is invalid: {error}"))
        })?;
        // Each becomes directories on every node, besides those that the limits of layers count.
        let is_too_long = |path: &String| path.len() > MAX_VOLUME_PATH_BYTES;
        if config.volumes.len() > MAX_VOLUMES || config.volumes.keys().any(is_too_long) {
            return Err(ImageError::Invalid(format!(
                "VOLUME: expected at most {MAX_VOLUMES} paths of up to {MAX_VOLUME_PATH_BYTES} bytes"
            )));
        }

        let variables = config.env.iter().filter_map(|variable| variable.split_once('='));
        let ports = config.exposed_ports.keys().filter_map(|port| port.trim_end_matches("/tcp").parse().ok());
        let mut exposed_ports: Vec<u16> = ports.filter(|port| *port > 0).collect();
        exposed_ports.sort_unstable();
        // `ENTRYPOINT [""]` clears the base image's entry point.
        let entrypoint = if config.entrypoint == [""] { Vec::new() } else { config.entrypoint };
        Ok(Self {
            platform: format!("{os}/{architecture}"),
            entrypoint,
            arguments: config.cmd,
            environment: variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            user: config.user,
            working_directory: config.working_dir,
            exposed_ports,
            volumes: config.volumes.into_keys().collect(),
            stop_signal: config.stop_signal,
            layer_digests: rootfs.diff_ids,
        })
    }

    /// # Errors
    /// The image does not run on Linux with this processor.
    pub fn check_platform(&self, architecture: &str) -> Result<(), ImageError> {
        if self.platform == format!("linux/{architecture}") {
            return Ok(());
        }
        Err(wrong_platform(&self.platform, architecture))
    }

    /// The value of a variable.
    pub fn variable(&self, name: &str) -> Option<&str> {
        self.environment.iter().rfind(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Whether the image fetches its calls from Lambda's Runtime API, judged by AWS's base images and runtime clients.
    pub fn uses_runtime_api(&self) -> bool {
        const CLIENTS: [&str; 5] =
            ["lambda-entrypoint", "awslambdaric", "aws-lambda-ric", "aws_lambda_ric", "aws-lambda-rie"];
        let is_client = |word: &String| {
            word.rsplit('/').next() == Some("bootstrap") || CLIENTS.iter().any(|client| word.contains(client))
        };
        self.variable("LAMBDA_TASK_ROOT").is_some() || self.entrypoint.iter().chain(&self.arguments).any(is_client)
    }
}

pub(crate) fn wrong_platform(found: &str, architecture: &str) -> ImageError {
    ImageError::Invalid(format!(
        "the image is for {found}, but the nodes run linux/{architecture}; build it with --platform \
         linux/{architecture}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(run: &str) -> ImageConfig {
        let text = format!(r#"{{"os":"linux","architecture":"arm64","config":{run},"rootfs":{{"diff_ids":null}}}}"#);
        ImageConfig::parse(text.as_bytes()).unwrap()
    }

    #[test]
    fn null_stands_for_an_unset_value_and_only_tcp_ports_count() {
        let config = parse(
            r#"{"Entrypoint":null,"Cmd":["nginx"],"Env":["A=1","A=b=c"],"User":null,
                "ExposedPorts":{"8080":{},"53/udp":{},"80/tcp":{}}}"#,
        );
        assert_eq!((config.variable("A"), &*config.exposed_ports), (Some("b=c"), &[80, 8080][..]));
        assert!(config.entrypoint.is_empty() && !config.uses_runtime_api());
        assert!(config.check_platform("amd64").unwrap_err().to_string().contains("is for linux/arm64"));
        assert_eq!(parse("null").arguments, [""; 0]);
    }

    #[test]
    fn images_for_lambda_are_recognised() {
        for run in [
            r#"{"Entrypoint":["/lambda-entrypoint.sh"],"Cmd":["app.handler"]}"#,
            r#"{"Entrypoint":["python","-m","awslambdaric"]}"#,
            r#"{"Cmd":["/var/runtime/bootstrap"]}"#,
            r#"{"Entrypoint":["./main"],"Env":["LAMBDA_TASK_ROOT=/var/task"]}"#,
        ] {
            assert!(parse(run).uses_runtime_api(), "{run}");
        }
        assert!(!parse(r#"{"Cmd":["node","bootstrap.js"]}"#).uses_runtime_api());
    }
}
