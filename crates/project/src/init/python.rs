//! Recognises Python projects, and chooses their server.

mod application; // the object that a server loads
mod django; // what Django needs beside its server
pub(super) mod django_settings; // the hosts that Django accepts, and its folder of static files
mod expression; // names, strings, lists and calls
mod flask_env; // the application that `.flaskenv` names
mod home_page; // whether `/` can tell that an application works
mod modules; // source files
mod outline; // the statements of a file, from a parser
pub(super) mod requirements_folder; // lists in `requirements/`

use std::path::{Path, PathBuf};

use self::{
    application::{Application, Interface},
    expression::Scope,
    modules::{PythonModule, read_modules},
};
use super::project::{Project, read_text};
use crate::{
    ProjectError,
    package::python::{PythonProject, Requirement},
};

const FLASK_ENV_NOTE: &str = "the application that FLASK_APP names in .flaskenv was not found; check `command`";

/// Without a version, so that each deploy follows the project's pin, and is refused if the nodes lack that version.
pub(super) const RUNTIME: &str = "python";

const RUNTIME_FILE_NOTE: &str = "runtime.txt is not read; for its version of Python, set `runtime`, such as python3.12";

const DEVELOPMENT_NOTE: &str = "this is a server for development; for production, add gunicorn to the requirements, \
                                delete onrush.toml, and run `onrush init` again";

/// The modules and requirements of a directory.
pub(super) struct PythonSources {
    directory: PathBuf,
    /// The likeliest first.
    modules: Vec<PythonModule>,
    requirements: Vec<Requirement>,
    has_dependency_list: bool,
    /// An INI file that configures an application and Waitress.
    paste_file: Option<&'static str>,
    /// `FLASK_APP` of `.flaskenv`.
    flask_choice: Option<String>,
    /// Whether only Heroku's `runtime.txt` names a version.
    has_unread_version: bool,
}

impl PythonSources {
    pub(super) fn read(directory: &Path) -> Result<Self, ProjectError> {
        let files = PythonProject::read(directory)?;
        let pinned = files.pinned_version()?.and_then(|pin| pin.minor);
        Ok(Self {
            directory: directory.to_owned(),
            modules: read_modules(directory),
            flask_choice: flask_env::read_choice(directory),
            requirements: files.list_dependencies()?.into_iter().filter(Requirement::may_apply_on_linux).collect(),
            has_dependency_list: files.has_dependency_list()?,
            paste_file: ["production.ini", "development.ini"].into_iter().find(|name| {
                let text = read_text(&directory.join(name));
                text.contains("[app:main]") && text.contains("waitress")
            }),
            has_unread_version: pinned.is_none() && directory.join("runtime.txt").is_file(),
        })
    }

    /// Whether nothing suggests Python. Any project may have scripts in a folder.
    pub(super) fn is_empty(&self) -> bool {
        self.requirements.is_empty() && self.modules.iter().all(|module| module.path.contains('/'))
    }

    pub(super) const fn has_requirements(&self) -> bool {
        !self.requirements.is_empty()
    }

    /// The server that the `web` command of a Procfile starts.
    pub(super) fn serve_procfile(&self, command: &str) -> Project {
        let project = self.serve("a Procfile for Python", command);
        let Some(application) = self.find_application() else { return project };
        let is_started = match application.kind {
            "Django" => command.contains(&application.module.name) || command.contains("runserver"),
            _ => command.contains(&format!("{}:{}", application.module.name, application.object)),
        };
        if is_started { self.add_checks(project, &application, command) } else { project }
    }

    /// A WSGI or ASGI application, or a Lambda handler.
    pub(super) fn recognize_application(&self) -> Option<Project> {
        if let Some(project) = self.recognize_paste_factory() {
            return Some(project);
        }
        let Some(application) = self.find_application() else {
            let handler = self.modules.iter().find_map(PythonModule::find_handler)?;
            return Some(self.describe("a Lambda handler in Python", "handler", &handler));
        };
        Some(self.serve_application(&application))
    }

    /// An application of an unknown framework. The server in the requirements tells its interface.
    pub(super) fn recognize_by_server(&self) -> Option<Project> {
        let has_wsgi_server = self.lists("gunicorn") || self.lists("waitress");
        let interface =
            self.find_asgi_server().map(|_| Interface::Asgi).or(has_wsgi_server.then_some(Interface::Wsgi))?;
        let application = self.modules.iter().find_map(|module| Application::find_unknown(module, interface))?;
        Some(self.serve_application(&application))
    }

    fn serve_application(&self, application: &Application<'_>) -> Project {
        let (command, note) = match application.interface {
            Interface::Wsgi => self.choose_wsgi_server(application),
            Interface::Asgi => self.choose_asgi_server(application),
        };
        let command = application.module.with_import_path(command);
        let is_choice_unused = self.flask_choice.is_some() && self.find_chosen_application().is_none();
        let project =
            self.serve(application.kind, &command).with_note(is_choice_unused.then(|| FLASK_ENV_NOTE.to_owned()));
        self.add_checks(project.with_note(note), application, &command)
    }

    /// A script that starts its own server.
    pub(super) fn recognize_script(&self) -> Option<Project> {
        let scripts = self.modules.iter().filter(|module| module.path.matches('/').count() < 2);
        let streamlit = scripts.clone().find(|module| self.lists("streamlit") && module.imports("streamlit"));
        if let Some(PythonModule { path, .. }) = streamlit {
            let command = format!("python3 -m streamlit run {path} --server.port $PORT --server.headless true");
            return Some(self.serve("Streamlit", &command));
        }

        let is_server = |module: &&PythonModule| module.starts_server();
        // Another module may define the server, which the entry then starts.
        let definitions = scripts.clone().filter(|it| is_server(it) || application::is_created_in(&it.outline));
        let definitions: Vec<_> = definitions.map(PythonModule::full_name).collect();
        let starts_server = |entry: &&PythonModule| is_server(entry) || definitions.iter().any(|it| entry.imports(it));
        let entry = scripts.clone().filter(|module| module.is_entry()).find(starts_server);
        let script = entry.or_else(|| scripts.clone().find(is_server)).filter(|_| !self.is_empty())?;
        let note =
            (!script.outline.mentions("PORT")).then(|| "the server should listen on the port in $PORT".to_owned());
        Some(self.serve("a server in Python", &format!("python3 {}", script.path)).with_note(note))
    }

    fn find_chosen_application(&self) -> Option<Application<'_>> {
        flask_env::find_application(self.flask_choice.as_deref()?, &self.modules)
    }

    fn find_application(&self) -> Option<Application<'_>> {
        if let Some(chosen) = self.find_chosen_application() {
            return Some(chosen);
        }
        // Django has both, and its WSGI application needs no further package.
        let prefers_asgi = self.find_asgi_server().is_some() && !self.lists("gunicorn");
        let found = self.modules.iter().filter_map(Application::find).min_by_key(|application| {
            let is_django = application.kind == "Django";
            (!is_django, is_django && (application.interface == Interface::Asgi) != prefers_asgi)
        })?;
        self.modules.iter().find_map(|module| found.find_product(module)).or(Some(found))
    }

    /// `pserve` would need the project itself installed, and would not listen on `$PORT`.
    fn recognize_paste_factory(&self) -> Option<Project> {
        let file = self.paste_file?;
        let (module, factory) = self.modules.iter().find_map(|module| Some((module, module.find_paste_factory()?)))?;
        let name = &module.name;
        let command = format!(
            "python3 -c \"import plaster, waitress, {name}; plaster.setup_logging('{file}'); waitress.serve(\
             {name}.{factory}({{}}, **plaster.get_settings('{file}', 'app:main')), listen='127.0.0.1:$PORT')\""
        );
        Some(self.serve("Pyramid", &module.with_import_path(command)))
    }

    fn add_checks(&self, mut project: Project, application: &Application<'_>, command: &str) -> Project {
        let mut has_page = home_page::exists(application, &self.modules);
        if application.kind == "Django" {
            project = self.add_django_settings(project, application.module, command);
            has_page &= project.new_file.is_some() || !django_settings::refuses_localhost(&self.modules);
        }
        project.with_check_of_home_page(has_page)
    }

    /// A server that this command starts.
    fn serve(&self, kind: &'static str, command: &str) -> Project {
        self.describe(kind, "command", command).in_container()
    }

    fn describe(&self, kind: &'static str, key: &'static str, value: &str) -> Project {
        let note = "found no list of dependencies, such as requirements.txt; without one, only the packages of the \
                    nodes' Python can be imported";
        let project = Project::new(kind).with("runtime", RUNTIME).with(key, value).with_memory();
        let project = project.with_note(self.has_unread_version.then(|| RUNTIME_FILE_NOTE.to_owned()));
        project.with_note((!self.has_dependency_list).then(|| note.to_owned()))
    }

    fn find_requirement(&self, package: &str) -> Option<&Requirement> {
        self.requirements.iter().find(|requirement| requirement.name == package)
    }

    fn lists(&self, package: &str) -> bool {
        self.find_requirement(package).is_some()
    }

    /// The command, and what to tell about it.
    fn choose_wsgi_server(&self, application: &Application<'_>) -> (String, Option<String>) {
        let Application { kind, module, object, is_factory, .. } = application;
        let name = &module.name;
        let call = if *is_factory { format!("{object}()") } else { object.clone() };
        // Gunicorn loads no attribute of an object.
        if self.lists("gunicorn") && !object.contains('.') {
            // Before version 20, its threads need Python 3.9 or older.
            let is_old = self
                .find_requirement("gunicorn")
                .and_then(Requirement::pinned_version)
                .is_some_and(|version| version.release()[0] < 20);
            let threads = if is_old { "" } else { " --threads 8" };
            // Without `--preload`, Gunicorn listens before it imports, so a broken application would be deployed.
            return (format!("gunicorn '{name}:{call}' --bind 127.0.0.1:$PORT{threads} --preload"), None);
        }
        // Waitress passes no arguments to a factory.
        if self.lists("waitress") && !object.contains('(') {
            let flag = if *is_factory { " --call" } else { "" };
            return (format!("python3 -m waitress --listen 127.0.0.1:$PORT{flag} {name}:{object}"), None);
        }

        let command = match *kind {
            "Django" if module.has_manage_script => {
                // The check for missing migrations would create the database of a project that keeps no data.
                format!(
                    "python3 -c \"import runpy, django.core.management as it; \
                     it.BaseCommand.check_migrations = lambda _: None; \
                     runpy.run_path('{}manage.py', run_name='__main__')\" runserver 127.0.0.1:$PORT --noreload",
                    module.root
                )
            }
            // `.flaskenv` often turns on the debugger, which runs code for its visitors.
            // Flask has `--app` only since version 2.2, and takes a directory with `__init__.py` for a package.
            "Flask" if self.modules.iter().all(|module| module.path != "__init__.py") => {
                format!("env FLASK_APP='{name}:{call}' python3 -m flask run --port $PORT --no-debugger --no-reload")
            }
            _ => format!(
                "python3 -c \"import importlib, wsgiref.simple_server as wsgi; wsgi.make_server('127.0.0.1', $PORT, \
                 importlib.import_module('{name}').{call}).serve_forever()\""
            ),
        };
        (command, Some(DEVELOPMENT_NOTE.to_owned()))
    }

    fn find_asgi_server(&self) -> Option<&'static str> {
        let mut frameworks = self.requirements.iter().filter(|it| matches!(&*it.name, "fastapi" | "litestar"));
        let has_extra = frameworks.any(|requirement| !requirement.extras.is_empty());
        let listed = ["uvicorn", "hypercorn", "daphne", "sanic"].into_iter().find(|server| self.lists(server));
        let has_uvicorn = has_extra || self.lists("python-fasthtml");
        // Quart depends on Hypercorn.
        listed.or(has_uvicorn.then_some("uvicorn")).or(self.lists("quart").then_some("hypercorn"))
    }

    fn choose_asgi_server(&self, application: &Application<'_>) -> (String, Option<String>) {
        let Application { module, object, .. } = application;
        let target = format!("{}:{object}", module.name);
        let (flag, call) = if application.is_factory { (" --factory", "()") } else { ("", "") };
        let run = format!("{object}.run");
        let runs_on_import =
            module.outline.calls.iter().any(|call| call.scope == Scope::Module && call.function == run);
        let server = self.find_asgi_server();
        let command = match server {
            Some("hypercorn") => format!("python3 -m hypercorn '{target}{call}' --bind 127.0.0.1:$PORT"),
            Some("daphne") if !application.is_factory => format!("daphne --port $PORT {target}"),
            // The import starts the server. A worker that is not forked would import it again.
            Some("sanic") if runs_on_import => {
                format!("python3 -c \"import sanic; sanic.Sanic.start_method = 'fork'; import {}\"", module.name)
            }
            Some("sanic") => format!("python3 -m sanic {target}{flag} --port $PORT --single-process"),
            _ => format!("python3 -m uvicorn {target}{flag} --port $PORT"),
        };
        let is_missing = server.is_none() && !self.requirements.is_empty();
        (command, is_missing.then(|| "add uvicorn to the requirements before you deploy".to_owned()))
    }
}
