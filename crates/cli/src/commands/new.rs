//! `new`: creates a project from a template. The templates are part of the binary.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use onrush_types::Label;

use crate::{
    args::{NewArgs, OutputFormat},
    error::CliError,
    output,
};

/// A template. `{{name}}` and `{{crate}}` in its files are replaced.
struct ProjectTemplate {
    name: &'static str,
    /// The command that installs the compiler or interpreter, if one is needed.
    setup: Option<&'static str>,
    /// The path and the text of each file.
    files: &'static [(&'static str, &'static str)],
}

/// The files of a template's folder. `"Cargo.toml" + ".in"` is stored with that suffix, because `cargo install --git`
/// parses every manifest of the repository and reports placeholders as errors. `"FILE" from "FOLDER"` is shared with
/// another template.
macro_rules! files {
    ($folder:literal: $($file:literal $(+ $suffix:literal)? $(from $owner:literal)?),*) => {
        &[$((
            $file,
            include_str!(concat!(
                "../../../../examples/templates/", $folder, "/", $("../", $owner, "/",)? $file $(, $suffix)?
            )),
        )),*]
    };
}

const TEMPLATES: [ProjectTemplate; 12] = [
    ProjectTemplate {
        name: "typescript",
        setup: None,
        files: files!(
            "typescript": "index.ts", "index.test.ts", "onrush.d.ts", "tsconfig.json", "onrush.toml", "README.md"
        ),
    },
    ProjectTemplate {
        name: "hono",
        setup: Some("sudo apt-get install npm"),
        files: files!(
            "hono": "index.ts", "index.test.ts" from "typescript", "onrush.d.ts" from "typescript",
            "tsconfig.json" from "typescript", "package.json", "onrush.toml", "README.md", ".gitignore"
        ),
    },
    ProjectTemplate {
        name: "rust",
        setup: Some("rustup target add wasm32-wasip2"),
        files: files!("rust": "Cargo.toml" + ".in", "src/lib.rs", "onrush.toml", "README.md", ".gitignore"),
    },
    ProjectTemplate {
        name: "rust-wstd",
        setup: Some("rustup target add wasm32-wasip2"),
        files: files!("rust-wstd": "Cargo.toml" + ".in", "src/lib.rs", "onrush.toml", "README.md", ".gitignore"),
    },
    ProjectTemplate {
        name: "rust-lean",
        setup: Some("rustup target add wasm32-unknown-unknown wasm32-wasip2"),
        files: files!(
            "rust-lean": "Cargo.toml" + ".in", ".cargo/config.toml", "src/lib.rs", "src/arena.rs", "onrush.toml",
            "README.md", ".gitignore"
        ),
    },
    ProjectTemplate {
        name: "python",
        setup: Some("pip install componentize-py"),
        files: files!("python": "app.py", "wit/function.wit", "onrush.toml", "README.md", ".gitignore"),
    },
    ProjectTemplate {
        name: "c",
        setup: Some("pip install ziglang"),
        files: files!("c": "function.c", "test.sh", "onrush.toml", "README.md", ".gitignore"),
    },
    ProjectTemplate {
        name: "flask",
        setup: Some("sudo apt-get install python3-pip"),
        files: files!(
            "flask": "app.py", "test_app.py", "requirements.txt", "onrush.toml", "README.md", ".gitignore",
            ".onrushignore"
        ),
    },
    ProjectTemplate {
        name: "fastapi",
        setup: Some("sudo apt-get install python3-pip"),
        files: files!(
            "fastapi": "app.py", "test_app.py", "requirements.txt", "onrush.toml", "README.md", ".gitignore",
            ".onrushignore"
        ),
    },
    ProjectTemplate {
        name: "node",
        setup: Some("sudo apt-get install nodejs"),
        files: files!(
            "node": "app.js", "app.test.js", "server.js", "package.json", "onrush.toml", "README.md", ".gitignore"
        ),
    },
    ProjectTemplate {
        name: "static",
        setup: None,
        files: files!("static": "public/index.html", "public/style.css", "onrush.toml", "README.md"),
    },
    ProjectTemplate {
        name: "go",
        setup: Some("sudo apt-get install golang-go"),
        files: files!("go": "main.go", "main_test.go", "go.mod", "onrush.toml", "README.md", ".gitignore"),
    },
];

pub(super) fn run(args: &NewArgs, format: OutputFormat) -> Result<(), CliError> {
    let name: Label = args.name.parse().map_err(|error| CliError::Usage(format!("{error}")))?;
    let Some(template) = TEMPLATES.iter().find(|template| template.name == args.template) else {
        let known = TEMPLATES.map(|template| template.name).join(", ");
        return Err(CliError::Usage(format!("unknown template {:?}; expected one of: {known}", args.template)));
    };
    write_project(Path::new(name.as_str()), &name, template)?;
    match format {
        OutputFormat::Json => output::print_json(&serde_json::json!({ "name": name, "directory": name })),
        OutputFormat::Table => output::print_line(format_args!("created {name}/\n\n{}", next_steps(&name, template))),
    }
}

fn next_steps(name: &Label, template: &ProjectTemplate) -> String {
    let setup = template.setup.map(|command| format!("  {command}      (only once)\n")).unwrap_or_default();
    format!("Next:\n{setup}  cd {name}\n  onrush up\n  onrush invoke {name}")
}

fn write_project(directory: &Path, name: &Label, template: &ProjectTemplate) -> Result<(), CliError> {
    let convert_error = |path: &Path, error: std::io::Error| CliError::internal(format!("{}: {error}", path.display()));
    fs::create_dir(directory).map_err(|error| match error.kind() {
        std::io::ErrorKind::AlreadyExists => {
            CliError::bad_request(format!("{} already exists; nothing was written", directory.display()))
        }
        _ => convert_error(directory, error),
    })?;
    for (file, text) in template.files {
        let path = directory.join(file);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent).map_err(|error| convert_error(parent, error))?;
        }
        fs::write(&path, fill_in(file, text, name)).map_err(|error| convert_error(&path, error))?;
        if text.starts_with("#!") {
            let executable = fs::Permissions::from_mode(0o755);
            fs::set_permissions(&path, executable).map_err(|error| convert_error(&path, error))?;
        }
    }
    Ok(())
}

/// Replaces the placeholders in a file.
fn fill_in(file: &str, text: &str, name: &Label) -> String {
    // Names of functions can start with a digit, names of Cargo packages cannot.
    let package = if name.as_str().starts_with(|first: char| first.is_ascii_digit()) {
        format!("function-{name}")
    } else {
        name.to_string()
    };
    let replacement = if file == "Cargo.toml" { &package } else { name.as_str() };
    text.replace("{{name}}", replacement).replace("{{crate}}", &package.replace('-', "_"))
}

#[cfg(test)]
mod tests {
    use onrush_project::manifest::Manifest;

    use super::*;

    /// Both are complete projects that users copy, so each has its own copy of the allocator.
    #[test]
    fn the_lean_example_has_the_same_allocator_as_the_template() {
        let lean = TEMPLATES.iter().find(|template| template.name == "rust-lean").unwrap();
        let (_, arena) = lean.files.iter().find(|(file, _)| *file == "src/arena.rs").unwrap();
        assert_eq!(*arena, include_str!("../../../../examples/hello-lean/src/arena.rs"));
    }

    #[test]
    fn the_next_steps_have_a_setup_only_if_the_template_needs_one() {
        let steps = |name| {
            let template = TEMPLATES.iter().find(|template| template.name == name).unwrap();
            next_steps(&"hello".parse().unwrap(), template)
        };
        assert_eq!(steps("typescript"), "Next:\n  cd hello\n  onrush up\n  onrush invoke hello");
        assert!(steps("c").starts_with("Next:\n  pip install ziglang      (only once)\n  cd hello\n"));
    }

    #[test]
    fn a_new_project_has_a_valid_manifest_and_no_placeholders() {
        for template in &TEMPLATES {
            let home = tempfile::tempdir().unwrap();
            let directory = home.path().join("2-fast");
            write_project(&directory, &"2-fast".parse().unwrap(), template).unwrap();
            for (file, _) in template.files {
                let text = fs::read_to_string(directory.join(file)).unwrap();
                assert!(!text.contains("{{"), "{file}: {text}");
            }
            let manifest = Manifest::read(&directory.join("onrush.toml"), None).unwrap();
            let (_, function) = manifest.select(Some("2-fast")).unwrap()[0];
            if let Ok(package) = fs::read_to_string(directory.join("Cargo.toml")) {
                assert!(function.source.ends_with("function_2_fast.wasm"), "{:?}", function.source);
                assert!(package.contains("name = \"function-2-fast\""), "{package}");
            } else if function.runtime().kind() == onrush_types::RuntimeKind::Process {
                // The build of the Go template writes a `bootstrap`.
                assert!(function.command.is_some() || template.name == "go", "{}", template.name);
            } else if function.assets.is_some() {
                assert!(directory.join(&function.source).join("index.html").is_file(), "{:?}", function.source);
            } else if function.runtime().kind() == onrush_types::RuntimeKind::Js {
                assert!(function.source.ends_with("index.ts"), "{:?}", function.source);
            } else {
                assert!(function.source.ends_with("function.wasm"), "{:?}", function.source);
            }
            let again = write_project(&directory, &"2-fast".parse().unwrap(), template);
            assert!(again.is_err(), "existing files were replaced");
        }
    }
}
