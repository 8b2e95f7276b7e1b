//! The engine `v8`: a version becomes files and arguments for Deno, whose processes `onrush-process` runs.

mod arguments; // limits and permissions
mod bundle; // reads the artifact
mod files; // the modules, their import map and the library

use std::{sync::Arc, time::Duration};

use onrush_process::{ProcessRuntime, ScriptProgram};
use onrush_runtime::{Artifact, PrepareError, Prepared};
use tokio::task::spawn_blocking;

use self::bundle::Bundle;
use crate::deno::Deno;

/// Precedes the name of a secret in the environment, so that no secret configures Deno.
const SECRET_PREFIX: &str = "ONRUSH_SECRET_";

const VARIABLES: [(&str, &str); 4] =
    [("DENO_NO_PACKAGE_JSON", "1"), ("DENO_NO_UPDATE_CHECK", "1"), ("NO_COLOR", "1"), ("TZ", "UTC")];

pub(crate) struct V8Engine {
    pub(crate) processes: Arc<ProcessRuntime>,
    pub(crate) deno: Deno,
    /// The same as on the other engine.
    pub(crate) stream_idle: Duration,
}

impl V8Engine {
    pub(crate) async fn prepare(
        &self,
        artifact: Artifact,
        settings: String,
    ) -> Result<Arc<dyn Prepared>, PrepareError> {
        let processes = Arc::clone(&self.processes);
        let code = artifact.clone();
        let written = spawn_blocking(move || {
            let bundle = Bundle::parse(code.read_bundle(u64::MAX)?).map_err(PrepareError::Unfit)?;
            let folder = processes.create_folder().map_err(failed)?;
            let modules = files::write_program(folder.path(), &bundle, &settings).map_err(failed)?;
            Ok::<_, PrepareError>((folder, modules))
        });
        let (folder, modules) = written.await.map_err(failed)??;

        let secrets = artifact.secrets.iter();
        let secrets = secrets.map(|(name, value)| (format!("{SECRET_PREFIX}{name}"), value.expose().to_owned()));
        let own = VARIABLES.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let spec = Arc::clone(&artifact.spec);
        let program = ScriptProgram {
            executable: self.deno.install().await?,
            folder,
            variables: secrets.chain(own).collect(),
            arguments: Box::new(move |ports| arguments::list(&spec, &modules, ports)),
            stream_idle: self.stream_idle,
        };
        Arc::clone(&self.processes).prepare_script(artifact, program).await
    }
}

fn failed(error: impl std::fmt::Display) -> PrepareError {
    PrepareError::Failed(format!("cannot write the script's files on this node: {error}"))
}
