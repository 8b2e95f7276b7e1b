//! The settings of a Django project, and a file that extends them. Django refuses hosts that are not in
//! `ALLOWED_HOSTS`, and a project cannot know the hosts that `ready` and `onrush dev` use.

use std::path::{Path, PathBuf};

use super::{expression::Expression, modules::PythonModule, outline::Outline};
use crate::init::project::{NewFile, contains_any, is_word, read_text};

pub(super) const VARIABLE: &str = "DJANGO_SETTINGS_MODULE";
pub(super) const MODULE: &str = "onrush_settings";

/// Beside [`MODULE`]: the folder of static files that the gateways serve.
pub(super) const ASSETS: &str = "onrush_assets";

const HOSTS: &str = "ALLOWED_HOSTS";

/// The name of the settings with which `command` serves the application in `server`. `None` if only running the project
/// would tell which they are.
pub(super) fn find_module<'m>(server: &'m PythonModule, command: &str, modules: &'m [PythonModule]) -> Option<&'m str> {
    if contains_any(command, &[VARIABLE, "--settings"]) {
        return None;
    }
    if command.contains("runserver") {
        find_script_default(server, modules)
    } else {
        find_default_settings(&server.outline)
    }
}

/// The name of the settings that `manage.py` uses by default.
pub(super) fn find_script_default<'m>(server: &PythonModule, modules: &'m [PythonModule]) -> Option<&'m str> {
    let script = format!("{}manage.py", server.root);
    find_default_settings(&modules.iter().find(|module| module.path == script)?.outline)
}

/// The file of [`MODULE`] for the settings `name`, unless they need no addition.
pub(super) fn extend(server: &PythonModule, name: &str, modules: &[PythonModule], has_assets: bool) -> Option<NewFile> {
    let settings = modules.iter().find(|module| module.full_name() == server.root.replace('/', ".") + name);
    if !has_assets && settings.is_some_and(|settings| allows_local_hosts(&settings.outline)) {
        return None;
    }

    let static_root = format!(
        "\n# `build` collects the static files here, and the gateways serve them as `assets`.\n\
         STATIC_ROOT = __file__.removesuffix(\"{MODULE}.py\") + \"{ASSETS}/\" + STATIC_URL.strip(\"/\")  # noqa: F405\n"
    );
    let static_root = if has_assets { static_root.as_str() } else { "" };
    let text = format!(
        "\"\"\"The project's settings, with what it needs on Onrush.\"\"\"\n\n\
         from {name} import *  # noqa: F403\n\n\
         # Add the hosts of your routes.\n\
         ALLOWED_HOSTS = [*globals().get(\"ALLOWED_HOSTS\", []), \".localhost\", \"127.0.0.1\", \"[::1]\"]\n\
         {static_root}"
    );
    Some(NewFile { path: format!("{}{MODULE}.py", server.root), text })
}

/// Whether the project has static files, at a path of its own host and in no remote storage.
pub(super) fn has_local_static_files(modules: &[PythonModule]) -> bool {
    let mentions = |word: &str| modules.iter().any(|module| module.outline.mentions(word));
    let assignments = modules.iter().flat_map(|module| module.outline.assignments());
    let mut urls = assignments.filter(|it| it.target == "STATIC_URL").map(|it| it.value.as_text()).peekable();
    let is_path = |url: &str| is_word(url) && !url.contains("//") && !url.contains('.');
    mentions("django.contrib.staticfiles")
        && (mentions("django.contrib.admin") || mentions("STATICFILES_DIRS"))
        && !mentions("storages")
        && urls.peek().is_some()
        && urls.all(|url| url.is_some_and(is_path))
}

/// Whether any settings list hosts, but not the one for which `ready` would be requested.
pub(super) fn refuses_localhost(modules: &[PythonModule]) -> bool {
    let mut has_hosts = false;
    for PythonModule { outline, .. } in modules {
        let additions = outline.calls.iter().filter(|call| call.function.split('.').next() == Some(HOSTS));
        for value in list_host_values(outline).chain(additions.flat_map(|call| &call.arguments)) {
            if value.strings().iter().any(|hosts| contains_any(hosts, &["localhost", "*"])) {
                return false;
            }
            has_hosts |= value.items().iter().any(|host| host.as_text().is_some());
        }
    }
    has_hosts
}

/// The folder in a line such as `STATIC_ROOT = BASE_DIR / "staticfiles"`, in the settings of a usual Django project.
pub(in crate::init) fn find_static_root(directory: &Path) -> Option<String> {
    let is_in_project = |path: &Expression| {
        path.as_text().is_some_and(|text| !text.starts_with('/'))
            || path.has_name("BASE_DIR")
            || path.calls().iter().any(|call| call.function == "BASE_DIR.joinpath")
    };
    list_settings_files(directory).iter().find_map(|file| {
        let settings = Outline::parse(&read_text(file));
        let root = settings.variables().find(|it| it.target == "STATIC_ROOT" && is_in_project(&it.value))?;
        let names: Vec<_> = root.value.strings().into_iter().map(|name| name.trim_matches('/')).collect();
        let is_plain = |name: &&str| is_word(name) && !name.is_empty() && !name.starts_with('.');
        (!names.is_empty() && names.iter().all(is_plain)).then(|| names.join("/"))
    })
}

/// `*/settings.py` and `*/settings/*.py`, in a fixed order.
fn list_settings_files(directory: &Path) -> Vec<PathBuf> {
    let list = |folder: &Path| folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let mut files = Vec::new();
    for folder in list(directory) {
        files.push(folder.join("settings.py"));
        files.extend(list(&folder.join("settings")).filter(|file| file.extension().is_some_and(|it| it == "py")));
    }
    files.sort();
    files
}

/// The module in the only `os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")`.
fn find_default_settings(entry: &Outline) -> Option<&str> {
    // A file of variables may choose others, and settings in classes cannot be imported with `*`.
    let may_differ =
        entry.identifiers.iter().any(|name| name.contains("dotenv")) || entry.mentions("DJANGO_CONFIGURATION");
    if may_differ || entry.strings.iter().filter(|string| *string == VARIABLE).count() != 1 {
        return None;
    }
    let choice = entry.find_calls("setdefault").into_iter().find(|call| call.text_at(0) == Some(VARIABLE))?;
    choice.text_at(1).filter(|name| is_word(name))
}

fn allows_local_hosts(settings: &Outline) -> bool {
    let is_local = |host: &Expression| matches!(host.as_text(), Some("*" | ".localhost"));
    let mut values = list_host_values(settings).peekable();
    values.peek().is_some() && values.all(|hosts| hosts.items().iter().any(is_local))
}

fn list_host_values(settings: &Outline) -> impl Iterator<Item = &Expression> {
    settings.assignments().filter(|assignment| assignment.target == HOSTS).map(|assignment| &assignment.value)
}
