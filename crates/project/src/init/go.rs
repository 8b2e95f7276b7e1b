//! Recognises programs in Go, and chooses the package of their server.

use std::{fs, path::Path};

use super::{
    procfile::Procfile,
    project::{Project, contains_any, is_word, read_text},
};

/// Usual names of a server's package.
const SERVER_NAMES: [&str; 5] = ["serve", "web", "api", "app", "http"];

/// Calls that start a server.
const SERVER_CALLS: [&str; 5] = ["ListenAndServe", ".Listen(", ".Serve(", "\"PORT\"", "lambda.Start"];

const MODULE_NOTE: &str = "the program imports other packages than Go's own, and has no go.mod; run `go mod init NAME \
                           && go mod tidy`, delete onrush.toml, and run `onrush init` again";

/// A server whose sources have no `go.mod`. Other projects may have tools in Go, so a server call must show.
pub(super) fn recognize_without_module(directory: &Path, procfile: Option<&Procfile>) -> Option<Project> {
    let is_server = |package: &String| contains_any(&read_sources(&directory.join(package)), &SERVER_CALLS);
    list_programs(directory).iter().any(is_server).then(|| recognize(directory, procfile))
}

pub(super) fn recognize(directory: &Path, procfile: Option<&Procfile>) -> Project {
    let mut packages = list_programs(directory);
    packages.sort_by_cached_key(|package| {
        let name = package.rsplit('/').next().unwrap_or_default();
        (
            procfile.is_none_or(|procfile| procfile.program() != name),
            !contains_any(&read_sources(&directory.join(package)), &SERVER_CALLS),
            package != "." && !contains_any(name, &SERVER_NAMES),
            package.clone(),
        )
    });
    let package = packages.first().map_or(".", String::as_str);
    let note = (packages.len() > 1).then(|| format!("chose {package} among {}", packages.join(", ")));

    let has_module = directory.join("go.mod").is_file();
    let kind = if has_module { "a Go module" } else { "a Go program" };
    let project = Project::new(kind).with("runtime", "process").with_note(note);
    if !has_module && imports_modules(&read_sources(&directory.join(package))) {
        let project = project.with("http", true).in_container().with_note(MODULE_NOTE.to_owned());
        return Project { is_complete: false, ..project };
    }

    // Outside of a module, Go builds only files.
    let files = match choose_main_file(&directory.join(package)) {
        _ if has_module => String::new(),
        Some(file) => format!("/{file}"),
        None => "/*.go".to_owned(),
    };
    let build = format!("CGO_ENABLED=0 GOOS=linux go build -o bootstrap {package}{files}");
    let project = project.with("source", ".").with("build", build);
    if procfile.is_none() && read_text(&directory.join("go.mod")).contains("aws-lambda-go") {
        return project;
    }
    let project = project.with_optional("command", procfile.and_then(replace_program));
    project.with("http", true).in_container().with_note("the server must listen on the port in $PORT".to_owned())
}

/// The Procfile's command for the executable that the build writes. None if it has nothing else.
fn replace_program(procfile: &Procfile) -> Option<String> {
    let mut words: Vec<_> = procfile.web.split_whitespace().collect();
    let start = words.iter().rposition(|word| *word == "&&").map_or(0, |index| index + 1);
    let index = start + words[start..].iter().position(|word| word.rsplit('/').next() == Some(procfile.program()))?;
    // `go run PACKAGE`
    let end = if words[index] == "go" { words.len().min(index + 3) } else { index + 1 };
    words.drain(index + 1..end);
    words[index] = "./bootstrap";
    (words.len() > 1).then(|| words.join(" "))
}

/// Whether an import starts with a host or a dot, as none of the standard library does.
fn imports_modules(sources: &str) -> bool {
    let declarations = sources.split("\nimport").skip(1).map(str::trim_start);
    let lists = declarations.filter_map(|rest| rest.split(if rest.starts_with('(') { ')' } else { '\n' }).next());
    let mut paths = lists.flat_map(str::lines).filter_map(|line| line.split("//").next()?.split('"').nth(1));
    paths.any(|path| path.split('/').next().is_some_and(|first| first.contains('.')))
}

/// The main packages at the root, directly below it, and in `cmd`.
fn list_programs(directory: &Path) -> Vec<String> {
    let below = |parent: &'static str| {
        let entries = fs::read_dir(directory.join(parent)).into_iter().flatten().flatten();
        entries.filter_map(move |entry| Some(format!("{parent}/{}", entry.file_name().to_str()?)))
    };
    let packages = [".".to_owned()].into_iter().chain(below(".")).chain(below("./cmd"));
    packages.filter(|name| is_word(name) && read_sources(&directory.join(name)).contains("package main")).collect()
}

/// The only file to build, if several of a package have their own `main`.
fn choose_main_file(package: &Path) -> Option<String> {
    let mut programs = list_sources(package);
    programs.retain(|(name, text)| text.contains("\nfunc main()") && is_word(name));
    let has_several = programs.len() > 1;
    let best = programs.into_iter().min_by_key(|(name, text)| (!contains_any(text, &SERVER_CALLS), name.clone()));
    best.map(|(name, _)| name).filter(|_| has_several)
}

fn read_sources(package: &Path) -> String {
    list_sources(package).into_iter().map(|(_, text)| text).collect()
}

/// The names and texts of the files that a build compiles.
fn list_sources(package: &Path) -> Vec<(String, String)> {
    let names =
        fs::read_dir(package).into_iter().flatten().flatten().filter_map(|it| it.file_name().into_string().ok());
    let names = names.filter(|name| name.strip_suffix(".go").is_some_and(|stem| !stem.ends_with("_test")));
    let sources = names.map(|name| (name.clone(), read_text(&package.join(name))));
    // Generators have this constraint.
    sources.filter(|(_, text)| !text.contains("//go:build ignore")).collect()
}
