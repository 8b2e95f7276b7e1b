//! Turns one file into JavaScript that the engine can compile.

mod classes; // fields and decorators as TypeScript lowers them
mod data; // JSON, text and binary files
mod decorators; // what lowered decorators call
mod imports; // imports that name no value
mod options; // what tsconfig.json asks for
mod parse; // syntax and module format
mod transform; // TypeScript and JSX

use std::path::Path;

use oxc_allocator::Allocator;
use oxc_diagnostics::OxcDiagnostic;
use oxc_semantic::SemanticBuilder;

pub(crate) use self::{
    data::{compile_data, compile_json, compile_text, compile_wasm},
    decorators::find_helper,
};
use crate::{
    file_kind::{extension, is_jsx, is_typescript},
    lines::LineMap,
    options::Build,
    problems::{MAX_SHOWN, SourceFile},
    resolve::TsConfig,
    scan::{Edit, Scan, declared_exports, scan},
};

#[derive(Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    EsModule,
    #[default]
    CommonJs,
    /// CommonJS for the engine, but all of its exports are known.
    Data,
}

#[derive(Default)]
pub(crate) struct Compiled {
    pub(crate) format: Format,
    pub(crate) code: String,
    /// `None` if the code has the positions of the file.
    pub(crate) lines: Option<LineMap>,
    pub(crate) scan: Scan,
    /// Whether its extension or package.json makes it an ES module for Node too.
    pub(crate) is_declared_module: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Script<'a> {
    pub(crate) file: SourceFile<'a>,
    pub(crate) path: &'a Path,
    pub(crate) tsconfig: &'a TsConfig,
    /// Whether package.json says `"type": "module"`.
    pub(crate) is_type_module: bool,
    pub(crate) is_package: bool,
    pub(crate) build: Build<'a>,
}

impl Script<'_> {
    fn is_declared_module(self) -> bool {
        match extension(self.path).as_str() {
            "mjs" | "mts" => true,
            "cjs" | "cts" => false,
            _ => self.is_type_module,
        }
    }
}

/// The errors are complete descriptions.
pub(crate) fn compile_script(script: Script<'_>) -> Result<Compiled, Vec<String>> {
    let mut compiled = compile_unedited(script)?;
    if !compiled.scan.edits.is_empty() {
        edit_script(script, &mut compiled)?;
    }
    Ok(compiled)
}

/// Makes the code anew from the file, with all edits of its scan.
pub(crate) fn edit_script(script: Script<'_>, compiled: &mut Compiled) -> Result<(), Vec<String>> {
    let edited = apply_edits(script.file.text, &compiled.scan.edits);
    if is_typescript(script.path) || is_jsx(script.path) {
        // Edits are rare, so a second pass is cheaper to maintain than a second implementation on the syntax tree.
        let second = compile_unedited(Script { file: SourceFile { text: &edited, ..script.file }, ..script })?;
        (compiled.code, compiled.lines) = (second.code, second.lines);
    } else {
        compiled.code = edited;
    }
    Ok(())
}

fn compile_unedited(script: Script<'_>) -> Result<Compiled, Vec<String>> {
    let allocator = Allocator::default();
    let mut program = parse::parse(&allocator, script)?;
    let format = if program.source_type.is_module() { Format::EsModule } else { Format::CommonJs };
    let is_transformed = is_typescript(script.path) || is_jsx(script.path);

    let checked = SemanticBuilder::new().with_check_syntax_error(true).with_enum_eval(is_transformed).build(&program);
    check_diagnostics(script.file, checked.diagnostics.errors())?;
    let mut symbols = transform::Symbols { scoping: checked.semantic.into_scoping(), has_renamed: false };
    let declared = declared_exports(&program, &symbols.scoping, script.build);
    if is_transformed {
        symbols = transform::lower(&allocator, &mut program, symbols.scoping, script)?;
    }

    let mut scan = scan(&program, &symbols.scoping, script.is_package, script.build);
    scan.type_exports = &declared - &scan.exports;
    if let Some(syntax) = scan.unsupported.first() {
        return Err(vec![script.file.describe(syntax.offset, syntax.message)]);
    }
    let is_declared_module = script.is_declared_module();
    if !is_transformed {
        return Ok(Compiled { format, code: script.file.text.to_owned(), lines: None, scan, is_declared_module });
    }
    let (code, lines) = transform::generate(&program, symbols, script.file.name);
    Ok(Compiled { format, code, lines, scan, is_declared_module })
}

fn check_diagnostics<'d>(
    file: SourceFile<'_>,
    errors: impl Iterator<Item = &'d OxcDiagnostic>,
) -> Result<(), Vec<String>> {
    let describe = |error: &OxcDiagnostic| {
        // Without a primary label, the last place is the offending one, such as the second of two declarations.
        let label = error.labels.iter().max_by_key(|label| (label.primary(), label.offset()));
        let is_jsx = error.message.starts_with("Unexpected JSX");
        let help = if is_jsx { Some("Rename the file to .jsx or .tsx") } else { error.help.as_deref() };
        let help = help.map(|help| format!(". {help}")).unwrap_or_default();
        let message = format!("syntax error: {}{help}", error.message.trim_end_matches('.'));
        file.describe(label.map_or(0, |label| label.offset()), &message)
    };
    let described: Vec<String> = errors.take(MAX_SHOWN + 1).map(describe).collect();
    if described.is_empty() { Ok(()) } else { Err(described) }
}

/// An edit within an earlier one is skipped.
fn apply_edits(text: &str, edits: &[Edit]) -> String {
    let mut edits: Vec<_> = edits.iter().collect();
    edits.sort_by_key(|edit| (edit.span.start, edit.span.end));
    let mut edited = String::with_capacity(text.len());
    let mut copied = 0;
    for edit in edits {
        let range = edit.span.start as usize..edit.span.end as usize;
        let Some(before) = text.get(copied..range.start) else { continue };
        let line_feeds = "\n".repeat(text[range.clone()].matches('\n').count());
        let padding = " ".repeat(range.len().saturating_sub(line_feeds.len() + edit.text.len()));
        edited.extend([before, &edit.text, &padding, &line_feeds]);
        copied = range.end;
    }
    edited + &text[copied..]
}
