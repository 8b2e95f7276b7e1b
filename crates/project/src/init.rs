//! Writes a manifest for the project in a directory.

mod caches; // what frameworks write while they serve
mod fetch_handler; // projects for Workers, or with Hono
mod framework; // which one a project uses, and for what it is built
mod go; // servers in Go
mod node; // servers and Lambda handlers in Node.js
mod node_build; // builds of frameworks for Node.js
mod php; // PHP without dependencies
mod procfile; // the commands `web` and `release`
mod project; // what a manifest has to say
mod python; // WSGI and ASGI applications, other servers, and Lambda handlers
mod recognize; // the order in which the kinds are tried
mod sessions; // servers whose users must stay on one process
mod site; // front ends and static files
mod worker; // projects with a Wrangler file
mod worker_build; // builds of frameworks for Workers

use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use onrush_types::{Code, Label};

use self::{
    framework::Framework,
    project::{NewFile, Project, read_text},
    recognize::{list_marker_files, recognize},
};
use crate::{Note, ProjectError, derive_name, manifest::wrangler::WranglerFile};

/// The end of a manifest that `onrush up` refuses until one of these lines is filled in.
const CHOICES: &str = r#"# Fill in one of these, and uncomment it:
# command = "..."         # starts a server that listens on $PORT; the nodes must have what it runs
# image = "Dockerfile"    # or builds an image, so that the nodes need nothing; then remove `runtime`
"#;

/// What [`write_manifest`] has found and written.
#[derive(Debug)]
pub struct WrittenManifest {
    /// The name of the function.
    pub name: Label,
    /// The kind of project, such as `Flask`.
    pub kind: &'static str,
    /// Where the manifest is.
    pub path: PathBuf,
    /// Its content.
    pub text: String,
    /// The files in the directory that tell its kind.
    pub marker_files: Vec<&'static str>,
    /// Whether the manifest says how the project starts. Otherwise its author must fill that in.
    pub is_complete: bool,
    /// What its author should know.
    pub notes: Vec<Note>,
}

/// Writes `onrush.toml` and the files that it needs. Without `name`, the function is named after the project.
///
/// # Errors
/// The manifest exists, a file of the project is invalid, or serving it would publish server code.
pub fn write_manifest(directory: &Path, name: Option<Label>) -> Result<WrittenManifest, ProjectError> {
    let absolute = directory.canonicalize().ok().filter(|path| path.is_dir());
    let absolute =
        absolute.ok_or_else(|| ProjectError::bad_request(format!("{} is not a directory", directory.display())))?;
    let path = directory.join("onrush.toml");
    if path.symlink_metadata().is_ok() {
        let why = format!("{} exists; deploy it with `onrush up`, or delete it first", path.display());
        return Err(ProjectError::new(Code::Conflict, why));
    }

    let wrangler = worker::read_file(directory)?;
    let name = match name {
        Some(name) => name,
        None => wrangler.as_ref().and_then(WranglerFile::name).map_or_else(|| name_of(&absolute), Ok)?,
    };
    let (project, manifest) = match &wrangler {
        Some(file) => worker::translate(directory, file, &name)?,
        None => {
            let project = recognize(directory)?.with_note(worker::describe_unused_file(directory));
            let project = node_build::add_environment(project, &name);
            let manifest = format_manifest(&name, &project);
            (project, manifest)
        }
    };
    if let Some(file) = &project.new_file {
        write_new_file(directory, file)?;
    }
    fs::File::create_new(&path)?.write_all(manifest.as_bytes())?;
    let mut notes = Vec::from_iter(write_ignore_rules(directory, &project)?);

    let Project { kind, is_complete, .. } = project;
    notes.extend(project.notes.into_iter().map(Note::Info));
    let marker_files = list_marker_files(directory);
    Ok(WrittenManifest { name, kind, path, text: manifest, marker_files, is_complete, notes })
}

/// The directory's name, with `-` for all that a function's name cannot contain.
fn name_of(directory: &Path) -> Result<Label, ProjectError> {
    derive_name(directory.file_name().unwrap_or_default(), "choose one with --name")
}

fn format_manifest(name: &Label, project: &Project) -> String {
    let lines = project.settings.iter().map(|(key, value)| format!("{key} = {value}\n"));
    let choices = if project.is_complete { "" } else { CHOICES };
    format!("[function.{name}]\n{}{choices}", lines.collect::<String>())
}

/// A file from an earlier `init` stays, because its author may have changed it.
fn write_new_file(directory: &Path, file: &NewFile) -> io::Result<()> {
    match fs::File::create_new(directory.join(&file.path)) {
        Ok(mut new) => new.write_all(file.text.as_bytes()),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
    }
}

/// Leaves out virtual environments, which work only on this machine, and a manifest that would be public.
/// Includes the output of the build.
fn write_ignore_rules(directory: &Path, project: &Project) -> io::Result<Option<Note>> {
    let entries = fs::read_dir(directory)?.flatten();
    let environments = entries.filter(|entry| entry.path().join("pyvenv.cfg").is_file());
    let mut rules: Vec<_> = environments.map(|entry| format!("/{}/", entry.file_name().to_string_lossy())).collect();
    let ignored = read_text(&directory.join(".gitignore"));
    let is_ignored = |folder: &&&str| ignored.lines().any(|line| line.trim().trim_matches(['/', '*']) == **folder);
    rules.extend(project.build_outputs.iter().filter(is_ignored).map(|folder| format!("!/{folder}/")));
    // Also its content, because Git often ignores folders such as `dist` and `lib` at any depth.
    rules.extend(project.collected_folder.iter().flat_map(|folder| [format!("!/{folder}/"), format!("!/{folder}/**")]));
    // It has the database that Astro uses for development.
    rules.extend((project.framework == Some(Framework::Astro)).then(|| "/.astro/".to_owned()));
    rules.extend(project.serves_directory.then(|| "/onrush.toml".to_owned()));
    if rules.is_empty() {
        return Ok(None);
    }

    let mut file = fs::File::options().create(true).append(true).open(directory.join(".onrushignore"))?;
    writeln!(file, "\n{}", rules.join("\n"))?;
    Ok(Some(Note::Info(format!("added to .onrushignore: {}", rules.join(" ")))))
}

#[cfg(test)]
mod framework_tests;
#[cfg(test)]
mod python_tests;
#[cfg(test)]
mod tests;
