//! What a backup has and lacks, so that `backup` and `restore` can say it.

use serde::{Deserialize, Serialize};

/// The file `manifest.json`. The default describes a backup of a build that did not write one.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupManifest {
    /// When the backup was made, in milliseconds since 1970; 0 if that is not known.
    pub created_ms: u64,
    /// The public id of the key that the cluster signed with. None with `--insecure`.
    pub key_id: Option<String>,
    /// Whether the backup has asynchronous calls, the states of schedules, and workflows.
    pub has_calls: bool,
    /// Whether the cluster kept its objects in an S3 service.
    pub has_s3: bool,
    /// What the backup has of objects.
    pub coverage: ObjectCoverage,
    /// How many objects the cluster had, without the bodies of calls and the unreadable objects.
    pub objects: u64,
    /// Objects and code that could not be read, described for people.
    pub unreadable: Vec<String>,
}

/// What a backup has of objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ObjectCoverage {
    /// Neither names nor content.
    #[default]
    Nothing,
    /// Their names. The content is in an S3 service.
    Names,
    /// Names and content.
    Content,
}

impl BackupManifest {
    /// What the cluster had and the backup lacks, each with what to do about it.
    pub fn omissions(&self) -> Vec<String> {
        let mut omissions = Vec::new();
        if !self.has_calls {
            omissions.push(
                "workflows, runs, asynchronous calls, pauses and the last runs of schedules, because an older build \
                 has read the stores"
                    .to_owned(),
            );
        }

        let objects = self.objects;
        match self.coverage {
            ObjectCoverage::Nothing if self.created_ms == 0 => {
                omissions.push("objects, if the cluster had any".to_owned());
            }
            ObjectCoverage::Nothing if objects > 0 => {
                omissions.push(format!("{objects} objects; a backup without --no-objects includes them"));
            }
            ObjectCoverage::Names if objects > 0 => omissions.push(format!(
                "the content of {objects} objects, which is in the S3 bucket until they are deleted or replaced. A \
                 restored cluster needs the same [tune.objects.s3]; `onrush backup --objects` includes the content"
            )),
            ObjectCoverage::Nothing | ObjectCoverage::Names | ObjectCoverage::Content => {}
        }

        omissions.extend(self.unreadable.iter().map(|what| format!("{what}, which cannot be read")));
        omissions
    }
}
