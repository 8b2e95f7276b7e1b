//! What a Django project needs beside its server: hosts, static files and migrations.

use super::{
    PythonSources,
    django_settings::{self, ASSETS, MODULE, VARIABLE},
    modules::PythonModule,
};
use crate::init::project::Project;

const DATABASE_NOTE: &str = "the package is read-only, so use a database server instead of SQLite. `before-release` \
                             can run `python manage.py migrate`, and `onrush run` can create the first user";

const HOSTS_NOTE: &str = "ALLOWED_HOSTS must admit \".localhost\" and the host of your route";

const STATIC_NOTE: &str = "static files are not collected. If the project has any, set `build` to `python manage.py \
                           collectstatic --noinput`, package STATIC_ROOT, and serve it with WhiteNoise";

impl PythonSources {
    /// `server` has the application that `command` starts.
    pub(super) fn add_django_settings(&self, project: Project, server: &PythonModule, command: &str) -> Project {
        let mut project = project.with_note(DATABASE_NOTE.to_owned());
        let settings = django_settings::find_module(server, command, &self.modules);
        // Without WhiteNoise, no server for production serves static files, so the gateways do.
        let has_assets = server.has_manage_script
            && !self.lists("whitenoise")
            && settings.is_some()
            && django_settings::has_local_static_files(&self.modules);
        let file = settings.and_then(|name| django_settings::extend(server, name, &self.modules, has_assets));

        // `manage.py` may have another default, with which the build and migrations would not fit the server.
        let own = settings.filter(|name| django_settings::find_script_default(server, &self.modules) != Some(*name));
        if let Some(name) = if file.is_some() { Some(MODULE) } else { own } {
            project = project.with("environment", toml::Table::from_iter([(VARIABLE.into(), name.into())]));
        }
        let note = match &file {
            Some(file) => {
                format!("{} adds \".localhost\" to ALLOWED_HOSTS; add the host of your route there", file.path)
            }
            None => HOSTS_NOTE.to_owned(),
        };
        project = Project { new_file: file, ..project.with_note(note) };

        if has_assets {
            let folder = format!("{}{ASSETS}", server.root);
            return collect_into(project.with("assets", folder.as_str()), server, folder);
        }
        let root = django_settings::find_static_root(&self.directory.join(&server.root));
        match root.filter(|_| server.has_manage_script && self.lists("whitenoise")) {
            Some(folder) => collect_into(project, server, format!("{}{folder}", server.root)),
            None => project.with_note(STATIC_NOTE.to_owned()),
        }
    }
}

/// Without `--clear`, because some projects keep files only in that folder.
fn collect_into(project: Project, server: &PythonModule, folder: String) -> Project {
    let build = format!("python {}manage.py collectstatic --noinput", server.root);
    Project { collected_folder: Some(folder), ..project.with("build", build) }
}
