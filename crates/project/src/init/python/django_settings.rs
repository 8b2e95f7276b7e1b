//! The settings of a Django project, and a file that adds this machine's hosts to their `ALLOWED_HOSTS`. Django refuses
//! other hosts, and a project cannot know the hosts that `ready` and `onrush dev` use.

use std::path::Path;

use super::{expression::Expression, modules::PythonModule, outline::Outline};
use crate::init::project::{NewFile, contains_any, is_word, read_text};

pub(super) const VARIABLE: &str = "DJANGO_SETTINGS_MODULE";
pub(super) const MODULE: &str = "onrush_settings";

const HOSTS: &str = "ALLOWED_HOSTS";

/// The file of [`MODULE`], for the settings with which `command` serves the application in `server`. `None` if they
/// need no addition, or if only running the project would tell which they are.
pub(super) fn extend(server: &PythonModule, command: &str, modules: &[PythonModule]) -> Option<NewFile> {
    if contains_any(command, &[VARIABLE, "--settings"]) {
        return None;
    }
    let script = format!("{}manage.py", server.root);
    let entry =
        if command.contains("runserver") { modules.iter().find(|module| module.path == script)? } else { server };
    let name = find_default_settings(&entry.outline)?;
    let settings = modules.iter().find(|module| module.full_name() == server.root.replace('/', ".") + name);
    if settings.is_some_and(|settings| allows_local_hosts(&settings.outline)) {
        return None;
    }

    let text = format!(
        "\"\"\"The project's settings, with the hosts under which Onrush calls it.\"\"\"\n\n\
         from {name} import *  # noqa: F403\n\n\
         # Add the hosts of your routes.\n\
         ALLOWED_HOSTS = [*globals().get(\"ALLOWED_HOSTS\", []), \".localhost\", \"127.0.0.1\", \"[::1]\"]\n"
    );
    Some(NewFile { path: format!("{}{MODULE}.py", server.root), text })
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
        path.has_name("BASE_DIR") || path.calls().iter().any(|call| call.function == "BASE_DIR.joinpath")
    };
    directory.read_dir().ok()?.flatten().find_map(|folder| {
        let settings = Outline::parse(&read_text(&folder.path().join("settings.py")));
        let root = settings.variables().find(|it| it.target == "STATIC_ROOT" && is_in_project(&it.value))?;
        let names: Vec<_> = root.value.strings().into_iter().map(|name| name.trim_matches('/')).collect();
        let is_plain = |name: &&str| is_word(name) && !name.is_empty() && !name.starts_with('.');
        (!names.is_empty() && names.iter().all(is_plain)).then(|| names.join("/"))
    })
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
