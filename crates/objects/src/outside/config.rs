//! Settings of an outside S3 service: `[tune.objects.s3]`.

use std::path::PathBuf;

use onrush_egress::{ProxyUrl, public_tls};
use serde::{Deserialize, Serialize};

use super::credentials::CredentialsFile;

/// An S3 service, which then has the content of all objects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct S3Config {
    /// The bucket, which must exist.
    pub bucket: String,
    /// The URL of the service, such as `https://minio.internal:9000`. Default: Amazon's in `region`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// The region of the bucket.
    #[serde(default = "default_region")]
    pub region: String,
    /// A file with `aws_access_key_id = ...`, `aws_secret_access_key = ...` and optionally `aws_session_token`, in the
    /// profile `default` or else the first one. It is read every ten seconds, so another program can renew temporary
    /// keys.
    pub credentials: PathBuf,
    /// The folder in the bucket. Each cluster needs its own.
    #[serde(default = "default_folder")]
    pub folder: String,
    /// A PEM file with certificate authorities that are trusted in addition to the public ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authorities: Option<PathBuf>,
    /// An HTTP [proxy](docs/operate/production.md#network) for requests to the service, such as `http://proxy:3128`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<ProxyUrl>,
    /// The id of the cluster to replace as the
    /// [owner of the folder](docs/operate/object-storage.md#the-owner-of-the-folder).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub take_over: Option<String>,
    /// Whether the content moves [back to the disks](docs/operate/object-storage.md#back-to-the-disks): the nodes store
    /// new objects, and fetch all others from the service.
    #[serde(default)]
    pub read_only: bool,
}

impl S3Config {
    /// All violated rules, as messages that begin with the name of the setting. Reads the files, and sends no request.
    pub fn problems(&self) -> Vec<String> {
        let is_url = |text: &String| {
            let scheme = text.split_once("://").map_or("", |(scheme, _)| scheme);
            ["http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known))
        };
        let rules = [
            (!self.bucket.is_empty() && !self.bucket.contains(['/', ' ']), "bucket: expected a name, such as uploads"),
            (
                self.endpoint.as_ref().is_none_or(is_url),
                "endpoint: expected a URL, such as https://minio.internal:9000",
            ),
            (
                !self.read_only || self.take_over.is_none(),
                "take-over: writes to the folder, which read-only forbids: remove one of them",
            ),
        ];
        let problems = rules.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem.to_owned());
        let authorities = public_tls(self.authorities.as_deref()).err().map(|why| format!("authorities: {why}"));
        problems.chain(CredentialsFile::open(&self.credentials).err()).chain(authorities).collect()
    }
}

fn default_region() -> String {
    "us-east-1".to_owned()
}

fn default_folder() -> String {
    "onrush".to_owned()
}
