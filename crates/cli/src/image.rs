//! Finds the image that a user names: an archive, a Dockerfile, an image of the local engine, or one in a registry.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use onrush_image::{ImageError, SourceImage, host_architecture};
use onrush_project::{DOCKERFILES, ScratchDirectory, find_dockerfile, package::inspection, succeeds};

use crate::{error::CliError, output};

/// Programs that build and save images, with the same arguments.
const ENGINES: [&str; 2] = ["docker", "podman"];

/// An image whose layers can be read.
pub(crate) struct LocalImage {
    pub(crate) source: SourceImage,
    /// Has the archive that an engine has saved.
    _saved: Option<ScratchDirectory>,
}

/// What is needed to find an image.
pub(crate) struct ImageRequest<'a> {
    /// What the user has written.
    pub(crate) name: &'a str,
    /// Paths are relative to it.
    pub(crate) directory: &'a Path,
    /// The processor of the nodes.
    pub(crate) architecture: &'a str,
    /// The name of an image that is built.
    pub(crate) tag: &'a str,
}

impl From<ImageError> for CliError {
    fn from(error: ImageError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

impl ImageRequest<'_> {
    pub(crate) async fn open(&self) -> Result<LocalImage, CliError> {
        let name = self.name.trim();
        let path = self.directory.join(name);
        let file_name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        let is_dockerfile =
            DOCKERFILES.iter().any(|known| file_name.split('.').any(|part| part.eq_ignore_ascii_case(known)));
        let is_archive = [".tar", ".tgz", ".tar.gz", ".tar.zst"].iter().any(|suffix| name.ends_with(suffix));
        let is_path = name.starts_with(['.', '/']) || name.ends_with('/') || is_archive || path.is_file();

        if is_dockerfile && !is_archive {
            return self.build(&path).await;
        }
        if is_path || path.join("oci-layout").is_file() {
            return match find_dockerfile(&path) {
                Some(dockerfile) => self.build(&dockerfile).await,
                None => Ok(LocalImage { source: SourceImage::open(&path, self.architecture).await?, _saved: None }),
            };
        }

        if find_dockerfile(&path).is_some() {
            return Err(CliError::bad_request(format!(
                "{name} is both a directory with a Dockerfile and the name of an image: write ./{name} to build it, or \
                 add a tag to pull it"
            )));
        }

        let reference = name.parse()?;
        // As `docker run` does. A name with a registry means the image that is there now.
        let has_registry = name.split_once('/').is_some_and(|(first, _)| first.contains(['.', ':']));
        let has_image = |engine: &&str| succeeds(Command::new(engine).args(["image", "inspect", name]));
        if let Some(engine) = ENGINES.into_iter().filter(|_| !has_registry).find(has_image) {
            return self.save(engine, name).await;
        }
        Ok(LocalImage { source: SourceImage::pull(reference, self.architecture).await?, _saved: None })
    }

    async fn build(&self, dockerfile: &Path) -> Result<LocalImage, CliError> {
        let shown = dockerfile.display();
        if !dockerfile.is_file() {
            return Err(CliError::bad_request(format!("{shown} does not exist; check `image`")));
        }
        let engine = ENGINES.into_iter().find(|engine| succeeds(Command::new(engine).arg("--version")));
        let engine = engine.ok_or_else(|| {
            CliError::bad_request(format!(
                "building {shown} needs docker or podman; install one, or name a built image"
            ))
        })?;

        let mut build = Command::new(engine);
        build.args(["build", "--tag", self.tag, "--file"]).arg(dockerfile);
        if self.architecture != host_architecture() {
            build.arg(format!("--platform=linux/{}", self.architecture));
        }
        let context = dockerfile.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        inspection::check_build_context(dockerfile, context, &output::print_note);
        output::print_note(format_args!("building {shown} with {engine}"));
        run_engine(build.arg(context), &format!("{engine} cannot build {shown}"))?;
        self.save(engine, self.tag).await
    }

    async fn save(&self, engine: &str, name: &str) -> Result<LocalImage, CliError> {
        let folder = ScratchDirectory::new("image")?;
        let archive = folder.path().join("image.tar");
        // Without a tag, the engine would save all tags.
        let has_tag = name.rsplit('/').next().is_some_and(|last| last.contains(':'));
        let name = if has_tag { name.to_owned() } else { format!("{name}:latest") };
        output::print_note(format_args!("reading {name} from {engine}"));
        let mut save = Command::new(engine);
        run_engine(save.args(["save", "--output"]).arg(&archive).arg(&name), &format!("{engine} cannot save {name}"))?;
        Ok(LocalImage { source: SourceImage::open(&archive, self.architecture).await?, _saved: Some(folder) })
    }
}

/// The engine's output goes to standard error, because standard output is for the result.
fn run_engine(command: &mut Command, failure: &str) -> Result<(), CliError> {
    let status = command.stdin(Stdio::null()).stdout(std::io::stderr()).status()?;
    if status.success() {
        Ok(())
    } else {
        Err(CliError::bad_request(format!("{failure} ({status}); see its output above")))
    }
}
