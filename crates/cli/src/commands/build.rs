//! `build`: runs the manifest's build commands.

use std::{
    collections::BTreeSet,
    env,
    path::Path,
    process::{Command, Stdio},
};

use onrush_project::{
    manifest::{Manifest, ManifestFunction},
    package::{
        adapters::Adapter, assets::IgnoredWebFiles, ignored_output::IgnoredOutput, node_modules,
        python::BuildEnvironment,
    },
};
use onrush_types::{Code, Label, Language, RuntimeKind};

use crate::{
    args::{BuildArgs, OutputFormat},
    error::CliError,
    output,
};

const PYTHON_HINT: &str = "a build has the function's dependencies and `environment`, but no secrets. If it needs one \
                           only to load settings, give it a placeholder: build = \"SECRET_KEY=build python ...\"";

pub(super) fn run(context: &super::CommandContext, args: &BuildArgs) -> Result<(), CliError> {
    let manifest = context.read_manifest(args.file.as_deref())?;
    let selected = manifest.select(args.name.as_deref())?;
    for (name, function) in &selected {
        build_function(&manifest, name, function)?;
    }
    let built = selected.iter().map(
        |(name, function)| serde_json::json!({ "name": name, "source": manifest.directory.join(&function.source) }),
    );
    match context.format {
        OutputFormat::Json => output::print_json(&built.collect::<Vec<_>>()),
        OutputFormat::Table => Ok(()),
    }
}

/// Checks for the most frequent cause of failed builds: Rust or its wasm target is not installed. Returns what to do.
fn find_missing_target(directory: &Path, command: &str) -> Option<String> {
    let target = ["wasm32-wasip2", "wasm32-wasip1"].into_iter().find(|target| command.contains(target))?;
    let mut rustc = Command::new("rustc");
    // Runs in the project's directory, because rust-toolchain.toml may select another version of Rust.
    rustc.args(["--print", "target-libdir", "--target", target]).current_dir(directory).stdin(Stdio::null());
    let Ok(result) = rustc.output() else {
        return Some("rustc was not found; install Rust from https://rustup.rs".to_owned());
    };
    let library = String::from_utf8(result.stdout).ok()?;
    let is_installed = result.status.success() && Path::new(library.trim()).is_dir();
    (!is_installed)
        .then(|| format!("the target {target} is not installed; install it with `rustup target add {target}`"))
}

/// What to do after a failed build, if a tool is missing. Compilers explain their own errors.
fn explain_failure(directory: &Path, command: &str, status: Option<i32>) -> Option<String> {
    /// The status of `sh` if a command does not exist.
    const NOT_FOUND: i32 = 127;
    let readme = directory.join("README.md");
    let see_readme = || {
        let is_missing = status == Some(NOT_FOUND) && readme.is_file();
        is_missing.then(|| format!("see {} for the requirements", readme.display()))
    };
    let missing = find_missing_target(directory, command).or_else(|| find_missing_module(directory, command));
    missing.or_else(see_readme)
}

/// Checks for the module of a build with `python3 -m MODULE`. Returns what to do if it is missing.
fn find_missing_module(directory: &Path, command: &str) -> Option<String> {
    let mut words = command.split_whitespace();
    let python = words.find(|word| word.contains("python"))?;
    let module = words.next().filter(|flag| *flag == "-m").and_then(|_| words.next())?;
    let mut import = Command::new(python);
    import.args(["-c", &format!("import {module}")]).current_dir(directory);
    let result = import.stdin(Stdio::null()).output().ok()?;
    (!result.status.success()).then(|| {
        format!("the Python module {module} is not installed; install it with `{python} -m pip install {module}`")
    })
}

/// Gives the build of a function in Python its dependencies, which last as long as the result, and its variables.
/// The inner error says why it gets no dependencies.
fn add_python_environment(
    shell: &mut Command,
    manifest: &Manifest,
    name: &Label,
    function: &ManifestFunction,
) -> Result<Option<Result<BuildEnvironment, String>>, CliError> {
    let source = manifest.directory.join(&function.source);
    let runtime = function.runtime().managed().filter(|runtime| runtime.language == Language::Python);
    let Some(runtime) = runtime.filter(|_| source.is_dir()) else { return Ok(None) };
    // Variables such as PATH and HOME must stay those of this machine.
    shell.envs(function.environment.iter().filter(|(variable, _)| env::var_os(variable).is_none()));

    match BuildEnvironment::prepare(&source, runtime.version, &output::print_note) {
        Ok(environment) => {
            shell.env("PATH", environment.search_path()?);
            Ok(Some(Ok(environment)))
        }
        // The build may not need them, or may write the list of dependencies itself.
        Err(error) => {
            output::print_note(format_args!("warning: {name}: the build runs without the dependencies: {error}"));
            Ok(Some(Err(error.to_string())))
        }
    }
}

/// Compares the modules that a build may use with their lock: those of the manifest's directory, of the projects that
/// contain its results, and of the directories that the command names, as in `cd web`.
fn check_modules(manifest: &Manifest, name: &Label, function: &ManifestFunction, command: &str) -> Result<(), String> {
    const TOOLS: [&str; 7] = ["bun", "node", "node_modules", "npm", "npx", "pnpm", "yarn"];
    let runtime = function.runtime();
    let is_javascript = matches!(runtime.kind(), RuntimeKind::Js | RuntimeKind::Static)
        || runtime.managed().is_some_and(|managed| managed.language == Language::Node);
    let mut names = command.split(|sign: char| !sign.is_alphanumeric() && sign != '_');
    if !is_javascript && !names.any(|name| TOOLS.contains(&name)) {
        return Ok(());
    }

    let source = function.source.ancestors().map(|folder| manifest.directory.join(folder));
    let named = command.split([' ', ';', '=', '(', '"', '\'']).map(|word| manifest.directory.join(word));
    let projects = source.chain(named).filter(|folder| folder.join("package.json").is_file());
    let projects: BTreeSet<_> = projects.chain([manifest.directory.join(".")]).collect();
    let checked = projects.iter().try_for_each(|project| node_modules::check_for_build(project));
    checked.map_err(|error| format!("{name}: {error}"))
}

/// None unless the function is a program whose package is a folder. An adapter chooses the files of its framework.
fn list_ignored_output(manifest: &Manifest, function: &ManifestFunction) -> Option<IgnoredOutput> {
    let has_adapter =
        function.environment.get("NODE_OPTIONS").is_some_and(|options| Adapter::find_in(options).is_some());
    let is_package = function.runtime().kind() == RuntimeKind::Process && function.image.is_none() && !has_adapter;
    let source = manifest.directory.join(".").join(&function.source);
    let others = manifest
        .functions
        .values()
        .flat_map(|other| other.assets.iter().map(|assets| &assets.directory).chain([&other.source]));
    let others = others.map(|path| manifest.directory.join(path));
    (is_package && source.is_dir()).then(|| IgnoredOutput::list(&source, others.collect()))
}

/// Builds one function. The output of the build goes to standard error, because standard output is for the result.
pub(super) fn build_function(manifest: &Manifest, name: &Label, function: &ManifestFunction) -> Result<(), CliError> {
    let Some(command) = &function.build else {
        // Images, dependencies and bundles are built by the deploy.
        let runtime = function.runtime();
        if function.image.is_none()
            && runtime.managed().is_none()
            && !matches!(runtime.kind(), RuntimeKind::Js | RuntimeKind::Static)
        {
            output::print_note(format_args!("{name}: no build command in the manifest"));
        }
        return Ok(());
    };
    // Any other command may install the modules first, so only its end shows which ones it has used.
    if command.starts_with(node_modules::IF_NOT_INSTALLED) {
        check_modules(manifest, name, function, command).map_err(CliError::bad_request)?;
    }
    output::print_note(format_args!("{name}: {command}"));
    let source = manifest.directory.join(&function.source);
    let code = (function.runtime().kind() != RuntimeKind::Static).then_some(source.as_path());
    let assets = function.assets.as_ref().map(|assets| assets.below(&manifest.directory));
    let ignored = assets.map(|assets| (IgnoredWebFiles::list(&assets, code), assets));
    let unpackaged = list_ignored_output(manifest, function);
    let mut shell = Command::new("sh");
    let python = add_python_environment(&mut shell, manifest, name, function)?;
    let status = shell
        .args(["-ec", command])
        .current_dir(&manifest.directory)
        .stdin(Stdio::null())
        .stdout(std::io::stderr())
        .status()
        .map_err(|error| CliError::internal(format!("{name}: cannot run sh: {error}")))?;
    let modules = check_modules(manifest, name, function, command);
    if !status.success() {
        let hint = match python {
            Some(Ok(_)) => Some(PYTHON_HINT.to_owned()),
            Some(Err(why)) => Some(format!("it ran without the dependencies: {why}")),
            None => explain_failure(&manifest.directory, command, status.code()),
        };
        let hint = hint.or_else(|| modules.err());
        let hint = hint.map(|hint| format!("\n{hint}")).unwrap_or_default();
        let why = format!("{name}: the build command failed ({status}): {command}{hint}");
        return Err(CliError::new(Code::BadRequest, why));
    }
    modules.map_err(CliError::bad_request)?;
    if let Some((before, assets)) = ignored {
        before.check_build(&assets, code)?;
    }
    unpackaged.map_or(Ok(()), IgnoredOutput::check_build)?;
    // A program or a JavaScript project may be a directory.
    if source.is_file() || (function.runtime().kind() != RuntimeKind::Wasm && source.is_dir()) {
        return Ok(());
    }
    let why = format!("{name}: the build command did not create {}; check `source` in the manifest", source.display());
    Err(CliError::bad_request(why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builds_without_a_wasm_target_do_not_need_one() {
        assert_eq!(find_missing_target(Path::new("."), "make"), None);
    }

    #[test]
    fn only_a_missing_tool_leads_to_the_readme() {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join("README.md"), "").unwrap();
        assert!(explain_failure(home.path(), "componentize-py", Some(127)).unwrap().contains("README.md"));
        assert_eq!(explain_failure(home.path(), "make", Some(2)), None, "the compiler has explained its error");
    }

    #[test]
    fn a_build_fails_if_it_has_used_other_modules_than_the_lock_has() {
        let home = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(home.path().join(name), text).unwrap();
        std::fs::create_dir_all(home.path().join("node_modules/a")).unwrap();
        write("package.json", r#"{"devDependencies": {"a": "2"}}"#);
        write("package-lock.json", r#"{"packages": {"node_modules/a": {"version": "2.0.0"}}}"#);
        write("node_modules/a/package.json", r#"{"version": "1.0.0"}"#);
        write("new.json", r#"{"version": "2.0.0"}"#);
        let build = |command: &str| {
            let text = format!("[function.web]\nruntime = 'nodejs'\ncommand = 'node a'\nbuild = {command:?}");
            let manifest = Manifest::parse(&text, home.path().to_owned()).unwrap();
            let (name, function) = manifest.select(None).unwrap()[0];
            build_function(&manifest, name, function).map_err(|error| format!("{error:?}"))
        };

        assert!(build("[ -d node_modules ] || false && touch built").unwrap_err().contains("a 1.0.0"));
        assert!(!home.path().join("built").is_file());
        for command in ["true", "false"] {
            assert!(build(command).unwrap_err().contains("Run `npm ci`"), "{command}");
        }
        build("cp new.json node_modules/a/package.json").unwrap();
    }

    #[test]
    fn only_programs_can_be_built_into_a_directory() {
        let home = tempfile::tempdir().unwrap();
        let build = |runtime: &str| {
            let text = format!("[function.site]\nruntime = {runtime:?}\nsource = 'out'\nbuild = 'mkdir -p out'");
            let manifest = Manifest::parse(&text, home.path().to_owned()).unwrap();
            let (name, function) = manifest.select(None).unwrap()[0];
            build_function(&manifest, name, function)
        };
        build("process").unwrap();
        assert!(build("wasm").is_err());
    }
}
