//! The engines that run scripts.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The engine of a script. A version keeps the one that it was deployed with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = Engine)]
pub enum ScriptEngine {
    /// An interpreter, with a fresh instance for each call.
    #[default]
    Snapshot,
    /// A JIT compiler with Node's modules, in processes whose calls share module variables.
    V8,
}

impl ScriptEngine {
    /// The name in manifests and responses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Snapshot => "snapshot",
            Self::V8 => "v8",
        }
    }

    /// Whether it is the default.
    pub const fn is_snapshot(&self) -> bool {
        matches!(self, Self::Snapshot)
    }
}

impl fmt::Display for ScriptEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for ScriptEngine {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = [Self::Snapshot, Self::V8].into_iter().find(|engine| engine.name() == text);
        found.ok_or_else(|| format!("unknown engine {text:?}: expected snapshot or v8"))
    }
}
