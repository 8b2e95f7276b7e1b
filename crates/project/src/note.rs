//! What users should know, although the work goes on.

use std::fmt;

/// A message for the author of a project.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Note {
    /// Something was left out or chosen, probably as intended.
    Info(String),
    /// Something is probably not as intended.
    Warning(String),
    /// A slow step starts, or one of its tools has written this.
    Progress(String),
}

/// Takes each note as it arises, because an installation takes minutes, and a note may explain the error after it.
pub type Report<'a> = &'a dyn Fn(Note);

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Info(text) => write!(f, "note: {text}"),
            Self::Warning(text) => write!(f, "warning: {text}"),
            Self::Progress(text) => f.write_str(text),
        }
    }
}

/// Joins names for a sentence. Of a long list, it names the first ones and counts the rest.
pub fn join_names(names: &[String]) -> String {
    const MAX_NAMES: usize = 10;
    match names.get(MAX_NAMES..) {
        Some(more @ [_, ..]) => format!("{} and {} more", names[..MAX_NAMES].join(", "), more.len()),
        Some([]) | None => names.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_of_names_are_shortened() {
        let names: Vec<_> = (1..=12).map(|name| name.to_string()).collect();
        assert_eq!(join_names(&names), "1, 2, 3, 4, 5, 6, 7, 8, 9, 10 and 2 more");
        assert_eq!(join_names(&names[..10]), "1, 2, 3, 4, 5, 6, 7, 8, 9, 10");
        assert_eq!(join_names(&names[..2]), "1, 2");
    }
}
