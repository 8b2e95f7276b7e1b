//! Errors and warnings, each with file, line and the source at that place.

use crate::BundleError;

pub(crate) const NODE_ADVICE: &str = "run the function as a Node program (runtime = \"nodejs\")";
pub(crate) const V8_ADVICE: &str = "set engine = \"v8\" (or --engine v8)";
/// The number of errors, and of warnings, that are shown.
pub(crate) const MAX_SHOWN: usize = 10;
/// Characters shown on each side of the position. A minified line has megabytes.
const EXCERPT_RADIUS: usize = 80;

/// A file as its author wrote it.
#[derive(Clone, Copy)]
pub(crate) struct SourceFile<'a> {
    pub(crate) name: &'a str,
    pub(crate) text: &'a str,
}

impl<'a> SourceFile<'a> {
    /// `name:line:column: message`, the source line, and a caret below the byte offset.
    pub(crate) fn describe(self, offset: u32, message: &str) -> String {
        let (before, after) = self.split(offset);
        let before = before.rsplit('\n').next().unwrap_or_default();
        let column = before.chars().count() + 1;

        let printable = |character: char| if character.is_control() { ' ' } else { character };
        let left: String = before.chars().skip(column.saturating_sub(EXCERPT_RADIUS)).map(printable).collect();
        let left = left.trim_start();
        let right: String = after.lines().next().unwrap_or("").chars().take(EXCERPT_RADIUS).map(printable).collect();
        let indent = " ".repeat(left.chars().count());
        format!("{}:{column}: {message}\n    {left}{}\n    {indent}^", self.locate(offset), right.trim_end())
    }

    /// `name:line`.
    pub(crate) fn locate(self, offset: u32) -> String {
        format!("{}:{}", self.name, self.split(offset).0.matches('\n').count() + 1)
    }

    /// Describes an error of parsing the text as JSON.
    pub(crate) fn describe_json_error(self, error: &serde_json::Error) -> String {
        let line_start: usize = self.text.split_inclusive('\n').take(error.line().max(1) - 1).map(str::len).sum();
        let offset = u32::try_from(line_start + error.column().saturating_sub(1)).unwrap_or(u32::MAX);
        let message = error.to_string();
        self.describe(offset, &format!("invalid JSON: {}", message.split(" at line ").next().unwrap_or_default()))
    }

    fn split(self, offset: u32) -> (&'a str, &'a str) {
        self.text.split_at(self.text.floor_char_boundary(offset as usize))
    }
}

/// Collects the problems of all files. A text is only built if it will be shown, because that scans the file.
#[derive(Default)]
pub(crate) struct Problems {
    errors: BoundedList,
    warnings: BoundedList,
    /// The first error that the engine `v8` would not have, as a clause such as `a.js:1 imports node:fs`.
    pub(crate) first_lack: Option<String>,
}

impl Problems {
    pub(crate) fn add_error(&mut self, describe: impl FnOnce() -> String) {
        self.errors.push(describe);
    }

    /// Notes that the error which is added next is for something that only the engine `v8` has.
    pub(crate) fn note_lack(&mut self, file: SourceFile<'_>, offset: u32, need: &str) {
        self.first_lack.get_or_insert_with(|| format!("{} {need}", file.locate(offset)));
    }

    pub(crate) fn add_warning(&mut self, describe: impl FnOnce() -> String) {
        self.warnings.push(describe);
    }

    /// Fails if there is an error.
    pub(crate) fn take_warnings(&mut self) -> Result<Vec<String>, BundleError> {
        if self.errors.shown.is_empty() {
            return Ok(self.warnings.finish("warnings"));
        }
        Err(BundleError(self.errors.finish("errors").join("\n")))
    }
}

#[derive(Default)]
struct BoundedList {
    shown: Vec<String>,
    has_more: bool,
}

impl BoundedList {
    fn push(&mut self, describe: impl FnOnce() -> String) {
        if self.shown.len() == MAX_SHOWN {
            self.has_more = true;
            return;
        }
        // A broken package.json fails every module below it with the same text.
        let text = describe();
        if !self.shown.contains(&text) {
            self.shown.push(text);
        }
    }

    fn finish(&mut self, noun: &str) -> Vec<String> {
        self.shown.extend(self.has_more.then(|| format!("only the first {MAX_SHOWN} {noun} are shown")));
        std::mem::take(&mut self.shown)
    }
}
