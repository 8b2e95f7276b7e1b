//! What a manifest has to say about a project, and helpers to read the project's files.

use std::{fs, io::Read as _, path::Path};

use super::framework::Framework;

/// Interpreters with a framework need more than the default.
const MEMORY: &str = "256MiB";

/// What tells the kind of a project is near the beginning of a file.
const MAX_READ_BYTES: u64 = 1 << 20;

const READY_NOTE: &str = "a version is deployed, and a process gets calls, only once GET / succeeds; if that page is \
                          slow or needs a login, name another in `ready`, or delete the line";

const UNCHECKED_NOTE: &str = "the deploy checks only that the server responds; name a page in `ready`, so that a \
                              version in which it fails, such as without its database's tables, is refused";

/// The settings of a project's function.
pub(super) struct Project {
    pub(super) kind: &'static str,
    pub(super) settings: Vec<(&'static str, toml::Value)>,
    /// What its author should know.
    pub(super) notes: Vec<String>,
    /// A file that the settings refer to, and that `init` adds to the project.
    pub(super) new_file: Option<NewFile>,
    /// Folders that the build may write, and that the package needs although Git ignores them.
    pub(super) build_outputs: &'static [&'static str],
    /// The folder in which the build collects static files, all of which the package needs.
    pub(super) collected_folder: Option<String>,
    /// The framework whose server runs on Node.js.
    pub(super) framework: Option<Framework>,
    /// Whether the server publishes the files of the project's directory, so that the manifest must stay out.
    pub(super) serves_directory: bool,
    /// Whether the settings say how the project starts.
    pub(super) is_complete: bool,
}

pub(super) struct NewFile {
    /// Relative to the project.
    pub(super) path: String,
    pub(super) text: String,
}

impl Project {
    pub(super) const fn new(kind: &'static str) -> Self {
        Self {
            kind,
            settings: Vec::new(),
            notes: Vec::new(),
            new_file: None,
            build_outputs: &[],
            collected_folder: None,
            framework: None,
            serves_directory: false,
            is_complete: true,
        }
    }

    pub(super) fn with(mut self, key: &'static str, value: impl Into<toml::Value>) -> Self {
        self.settings.push((key, value.into()));
        self
    }

    /// Replaces the setting, if there is one.
    pub(super) fn with_new(mut self, key: &'static str, value: impl Into<toml::Value>) -> Self {
        match self.settings.iter_mut().find(|(known, _)| *known == key) {
            Some((_, known)) => *known = value.into(),
            None => self.settings.push((key, value.into())),
        }
        self
    }

    pub(super) fn with_optional(self, key: &'static str, value: Option<String>) -> Self {
        value.into_iter().fold(self, |project, value| project.with(key, value))
    }

    pub(super) fn find_text(&self, key: &str) -> Option<&str> {
        self.settings.iter().find(|(known, _)| *known == key).and_then(|(_, value)| value.as_str())
    }

    pub(super) fn is_python(&self) -> bool {
        self.find_text("runtime").is_some_and(|name| name.starts_with("python"))
    }

    /// Whether it is a program with an HTTP server.
    pub(super) fn is_server(&self) -> bool {
        self.settings.iter().any(|(key, _)| *key == "container")
    }

    pub(super) fn with_memory(self) -> Self {
        self.with("memory", MEMORY)
    }

    /// An HTTP server, which must not take itself for a function of Lambda.
    pub(super) fn in_container(self) -> Self {
        self.with("container", true)
    }

    /// A server answers `OPTIONS *` also if each of its pages fails, so the deploy gets a page to ask for.
    pub(super) fn with_check_of_home_page(self, has_page: bool) -> Self {
        if has_page {
            self.with("ready", "/").with_note(READY_NOTE.to_owned())
        } else {
            self.with_note(UNCHECKED_NOTE.to_owned())
        }
    }

    pub(super) fn with_note(mut self, note: impl Into<Option<String>>) -> Self {
        self.notes.extend(note.into());
        self
    }
}

/// Empty if the file does not exist, or is not text.
pub(super) fn read_text(path: &Path) -> String {
    let mut bytes = Vec::new();
    let file = path.is_file().then(|| fs::File::open(path).ok()).flatten();
    match file.map(|file| file.take(MAX_READ_BYTES).read_to_end(&mut bytes)) {
        // A shell would take a no-break space, which comes from copying a web page, for part of a word.
        Some(Ok(_)) => {
            let text = onrush_types::decode_text(bytes).unwrap_or_default();
            text.replace("\r\n", "\n").replace('\r', "\n").replace('\u{a0}', " ")
        }
        Some(Err(_)) | None => String::new(),
    }
}

/// Whether a name of a file can stand in a command as it is.
pub(super) fn is_word(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/".contains(&byte))
}

pub(super) fn contains_any(text: &str, parts: &[&str]) -> bool {
    parts.iter().any(|part| text.contains(part))
}
