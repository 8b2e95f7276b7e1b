//! Parses a script, and decides whether it is an ES module or CommonJS.

use oxc_allocator::Allocator;
use oxc_ast::ast::{Program, Statement};
use oxc_parser::{ParseOptions, Parser};
use oxc_span::SourceType;

use super::{Script, check_diagnostics};
use crate::file_kind::{is_jsx, is_typescript};

/// Far more than the engine compiles, and far less than overflows the stack here.
const MAX_OPEN_BRACKETS: usize = 10_000;

/// `import` or `export` make an ES module whatever the extension says, as in other bundlers.
pub(super) fn parse<'a>(allocator: &'a Allocator, script: Script<'a>) -> Result<Program<'a>, Vec<String>> {
    check_nesting(script)?;
    let language = if is_typescript(script.path) { SourceType::ts() } else { SourceType::mjs() };
    let language = language.with_jsx(is_jsx(script.path));
    let options = ParseOptions { preserve_parens: false, ..ParseOptions::default() };
    let parse_as = |source_type| Parser::new(allocator, script.file.text, source_type).with_options(options).parse();

    let is_declared_module = script.is_declared_module();
    let mut parsed =
        parse_as(if is_declared_module { language.with_module(true) } else { language.with_unambiguous(true) });
    // CommonJS may `return` at its top level.
    let is_invalid_script = parsed.diagnostics.has_errors() && !parsed.program.source_type.is_module();
    if is_invalid_script || (!is_declared_module && imports_only_by_require(&parsed.program)) {
        let second = parse_as(language.with_commonjs(true));
        if !second.diagnostics.has_errors() {
            parsed = second;
        }
    }
    check_diagnostics(script.file, parsed.diagnostics.errors())?;

    let mut program = parsed.program;
    let assigns_exports = program.body.iter().any(|statement| matches!(statement, Statement::TSExportAssignment(_)));
    if assigns_exports || !program.source_type.is_module() {
        program.source_type = language.with_commonjs(true);
    }
    Ok(program)
}

/// oxc takes `import a = require("a")` for the syntax of a module, but other bundlers do not.
fn imports_only_by_require(program: &Program<'_>) -> bool {
    program.body.iter().any(|statement| matches!(statement, Statement::TSImportEqualsDeclaration(_)))
        && !program.body.iter().any(Statement::is_module_declaration)
}

/// A stack overflow would abort the process. Only runs without any closing bracket count, because this does not know
/// which brackets are in strings.
fn check_nesting(script: Script<'_>) -> Result<(), Vec<String>> {
    let mut open = 0;
    for (offset, byte) in (0..).zip(script.file.text.bytes()) {
        match byte {
            b'(' | b'[' | b'{' => open += 1,
            b')' | b']' | b'}' => open = 0,
            _ => {}
        }
        if open > MAX_OPEN_BRACKETS {
            let message = format!("brackets are nested more than {MAX_OPEN_BRACKETS} deep");
            return Err(vec![script.file.describe(offset, &message)]);
        }
    }
    Ok(())
}
