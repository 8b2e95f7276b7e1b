//! The application that `FLASK_APP` in `.flaskenv` names.

use std::path::Path;

use super::{
    application::{Application, Interface},
    modules::PythonModule,
};
use crate::init::project::read_text;

/// What Flask looks for if the value names only a module, in this order.
const DEFAULT_OBJECTS: [&str; 4] = ["app", "application", "create_app", "make_app"];

/// The value, such as `shop.py` or `shop:create_app("live")`.
pub(super) fn read_choice(directory: &Path) -> Option<String> {
    let text = read_text(&directory.join(".flaskenv"));
    let mut variables = text.lines().filter_map(|line| line.trim().trim_start_matches("export ").split_once('='));
    let (_, value) = variables.rfind(|(name, _)| name.trim() == "FLASK_APP")?;
    let value = value.split(" #").next()?.trim();
    let unquoted = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    // The command has it in single quotes.
    Some(unquoted.unwrap_or(value).replace('\'', "\""))
}

pub(super) fn find_application<'m>(choice: &str, modules: &'m [PythonModule]) -> Option<Application<'m>> {
    let (path, object) = choice.split_once(':').unwrap_or((choice, ""));
    let name = path.trim_start_matches("./").trim_end_matches(".py").trim_end_matches("/__init__").replace('/', ".");
    let module =
        modules.iter().find(|it| it.full_name() == name).or_else(|| modules.iter().find(|it| it.name == name))?;

    let outline = &module.outline;
    let is_function = |name: &str| outline.functions().any(|function| function.name == name);
    let is_defined = |name: &&str| {
        is_function(name)
            || outline.variables().any(|variable| variable.target == *name)
            || outline.imports.iter().any(|import| import.member.is_some() && import.alias == *name)
    };
    let object = match object {
        "" => match DEFAULT_OBJECTS.into_iter().find(is_defined) {
            Some(object) => object,
            None => return Application::find(module),
        },
        named => named,
    };
    let is_factory = object.ends_with("()") || is_function(object) || DEFAULT_OBJECTS[2..].contains(&object);
    let object = object.trim_end_matches("()").to_owned();
    Some(Application { kind: "Flask", interface: Interface::Wsgi, module, object, is_factory })
}
