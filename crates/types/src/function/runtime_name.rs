//! The values of `runtime`: `js`, `wasm`, `process`, `static`, and managed runtimes with AWS Lambda's names.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use super::RuntimeKind;

/// A language whose interpreter the platform provides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Language {
    /// Python 3.
    Python,
    /// Node.js.
    Node,
}

/// An interpreter and its version: `python3.12`, `nodejs22.x`, or `python` and `nodejs` for the nodes' default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ManagedRuntime {
    /// The language.
    pub language: Language,
    /// The minor version of Python 3, or the major version of Node.js.
    pub version: Option<u8>,
}

/// What executes a function, as users name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum RuntimeName {
    /// The function brings everything that it needs.
    Plain(RuntimeKind),
    /// A program with an interpreter of the platform.
    Managed(ManagedRuntime),
}

impl RuntimeName {
    /// The runtime of the node that executes it.
    pub const fn kind(self) -> RuntimeKind {
        match self {
            Self::Plain(kind) => kind,
            Self::Managed(_) => RuntimeKind::Process,
        }
    }

    /// Its interpreter, if the platform provides one.
    pub const fn managed(self) -> Option<ManagedRuntime> {
        match self {
            Self::Plain(_) => None,
            Self::Managed(managed) => Some(managed),
        }
    }
}

impl From<RuntimeKind> for RuntimeName {
    fn from(kind: RuntimeKind) -> Self {
        Self::Plain(kind)
    }
}

impl FromStr for RuntimeName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_script = ["js", "javascript", "ts", "typescript"].iter().any(|name| text.eq_ignore_ascii_case(name));
        let plain = if is_script { Some(RuntimeKind::Js) } else { RuntimeKind::from_name(text) };
        plain.map(Self::Plain).or_else(|| text.parse().ok().map(Self::Managed)).ok_or_else(|| {
            format!(
                "unknown runtime {text:?}: expected js, wasm, process, static, or a managed runtime such as python3.12 \
                 or nodejs22.x. Other languages run as an image"
            )
        })
    }
}

impl FromStr for ManagedRuntime {
    type Err = String;

    /// Also accepts spellings such as `python3`, `Python 3.12` and `node:22`.
    fn from_str(text: &str) -> Result<Self, String> {
        let lower = text.trim().to_ascii_lowercase();
        let (name, version) =
            lower.split_at(lower.find(|sign: char| !sign.is_ascii_alphabetic()).unwrap_or(lower.len()));
        let version = version.trim_prefix([' ', '-', ':', '@']);
        let number = |text: Option<&str>| text.and_then(|text| text.parse().ok()).map(Some);
        let (language, version) = match (name, version) {
            ("python", "" | "3") => (Language::Python, Some(None)),
            ("python", _) => (Language::Python, number(version.strip_prefix("3."))),
            ("node" | "nodejs", "") => (Language::Node, Some(None)),
            ("node" | "nodejs", _) => (Language::Node, number(version.strip_suffix(".x").or(Some(version)))),
            _ => (Language::Node, None),
        };
        let unknown = || format!("unknown managed runtime {text:?}: expected one such as python3.12 or nodejs22.x");
        version.map(|version| Self { language, version }).ok_or_else(unknown)
    }
}

impl fmt::Display for ManagedRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.language, self.version) {
            (Language::Python, None) => f.write_str("python"),
            (Language::Python, Some(minor)) => write!(f, "python3.{minor}"),
            (Language::Node, None) => f.write_str("nodejs"),
            (Language::Node, Some(major)) => write!(f, "nodejs{major}.x"),
        }
    }
}

impl fmt::Display for RuntimeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain(kind) => f.write_str(kind.name()),
            Self::Managed(managed) => managed.fmt(f),
        }
    }
}

impl TryFrom<String> for RuntimeName {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl TryFrom<String> for ManagedRuntime {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<ManagedRuntime> for String {
    fn from(managed: ManagedRuntime) -> Self {
        managed.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usual_spellings_become_the_names_of_lambda() {
        for (text, name) in [
            ("wasm", "wasm"),
            ("python3.12", "python3.12"),
            ("Python 3.9", "python3.9"),
            ("python3", "python"),
            ("nodejs22.x", "nodejs22.x"),
            ("node:20", "nodejs20.x"),
            ("node", "nodejs"),
        ] {
            assert_eq!(text.parse::<RuntimeName>().unwrap().to_string(), name);
        }
        for text in ["", "python2.7", "python3.x", "ruby3.3", "nodejs22.1", "node999"] {
            assert!(text.parse::<RuntimeName>().unwrap_err().starts_with("unknown runtime"), "{text}");
        }
    }
}
