//! Settings that add this machine's hosts to a Django project's `ALLOWED_HOSTS`. Django refuses other hosts,
//! and a project cannot know the hosts that `ready` and `onrush dev` use.

use super::modules::PythonModule;
use crate::init::project::{NewFile, contains_any, is_word};

pub(super) const VARIABLE: &str = "DJANGO_SETTINGS_MODULE";
pub(super) const MODULE: &str = "onrush_settings";

/// The file of [`MODULE`], for the settings with which `command` serves the application in `server`. `None` if they
/// need no addition, or if only running the project would tell which they are.
pub(super) fn extend(server: &PythonModule, command: &str, modules: &[PythonModule]) -> Option<NewFile> {
    if contains_any(command, &[VARIABLE, "--settings"]) {
        return None;
    }
    let script = format!("{}manage.py", server.root);
    let entry =
        if command.contains("runserver") { modules.iter().find(|module| module.path == script)? } else { server };
    let name = find_default_settings(entry)?;
    let settings = modules.iter().find(|module| module.full_name() == server.root.replace('/', ".") + name);
    if settings.is_some_and(allows_local_hosts) {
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
    for module in modules {
        for (_, rest) in module.text.lines().filter_map(|line| line.split_once("ALLOWED_HOSTS")) {
            if rest.contains("localhost") || rest.contains('*') {
                return false;
            }
            has_hosts |= rest.starts_with(" = ['") || rest.starts_with(" = [\"");
        }
    }
    has_hosts
}

/// The module in the only `os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")`.
fn find_default_settings(entry: &PythonModule) -> Option<&str> {
    // A file of variables may choose others, and settings in classes cannot be imported with `*`.
    if contains_any(&entry.text, &["dotenv", "DJANGO_CONFIGURATION"]) {
        return None;
    }
    let mut lines = entry.text.lines().filter(|line| line.contains(VARIABLE) && !line.trim_start().starts_with('#'));
    let (line, None) = (lines.next()?, lines.next()) else { return None };
    let (_, argument) = line.split_once(".setdefault(")?.1.split_once(',')?;
    let name = argument.trim().strip_prefix(['"', '\''])?.strip_suffix(')')?.strip_suffix(['"', '\''])?;
    is_word(name).then_some(name)
}

fn allows_local_hosts(settings: &PythonModule) -> bool {
    let mut lines = settings.text.lines().filter(|line| line.trim_start().starts_with("ALLOWED_HOSTS")).peekable();
    lines.peek().is_some() && lines.all(|line| contains_any(&line.replace('"', "'"), &["['*']", "'.localhost'"]))
}
