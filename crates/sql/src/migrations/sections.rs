//! Finds the sections of a file that migrate up, by the markers of goose, dbmate, sql-migrate and node-pg-migrate.
//! Like those tools, it reads lines and ignores SQL's quotes. Pure.

use super::{
    foreign,
    statements::{find_comments, split_script},
    tool::Tool,
};

/// Drizzle ends a statement here, also without a semicolon.
const BREAKPOINT: &str = "--> statement-breakpoint";

/// On a line of its own, in the files of any tool.
pub(super) const NO_TRANSACTION: &str = "-- no-transaction";

/// Why a file cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Refusal {
    pub(super) line: Option<usize>,
    pub(super) reason: String,
}

impl Refusal {
    pub(super) fn of_file(reason: impl Into<String>) -> Self {
        Self { line: None, reason: reason.into() }
    }

    pub(super) fn at_line(line: usize, reason: impl Into<String>) -> Self {
        Self { line: Some(line), reason: reason.into() }
    }
}

/// The SQL of a file that migrates up.
#[derive(Debug, Default)]
pub(super) struct UpScript {
    pub(super) sql: String,
    /// For each line of `sql`, its number in the file.
    lines: Vec<usize>,
    pub(super) has_no_transaction: bool,
    /// The length of the file up to the end of its last up section.
    pub(super) source_length: usize,
    /// A down section has statements.
    pub(super) skips_statements: bool,
}

impl UpScript {
    /// The line in the file for an offset in `sql`.
    pub(super) fn line_at(&self, offset: usize) -> usize {
        let index = self.sql.bytes().take(offset).filter(|byte| matches!(byte, b'\n' | b'\r')).count();
        self.lines.get(index).or(self.lines.last()).copied().unwrap_or(1)
    }

    fn push(&mut self, number: usize, line: &str) {
        self.sql.push_str(line);
        if !line.ends_with(['\n', '\r']) {
            self.sql.push('\n');
        }
        self.lines.push(number);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Marker {
    Up { has_no_transaction: bool },
    Down,
    StatementBegin,
    StatementEnd,
    NoTransaction,
    Substitution { is_on: bool },
}

/// The tool whose markers a file has.
pub(super) fn find_tool(text: &str) -> Option<Tool> {
    let tools = || split_lines(text).filter_map(marker_tool);
    tools().find(|tool| *tool != Tool::NodePgMigrate).or_else(|| tools().next())
}

/// Reads a file with the markers of `tool`, or without any.
pub(super) fn read_sections(text: &str, tool: Option<Tool>) -> Result<UpScript, Refusal> {
    let markers = find_markers(text, tool)?;
    let ups = markers.iter().filter(|marker| matches!(marker, Some(Marker::Up { .. }))).count();
    let mut script = UpScript { source_length: text.len(), ..UpScript::default() };
    let mut preamble = String::new();
    let mut down = String::new();
    // None before the first section. Without an up marker, that section starts with the file.
    let mut is_up = (ups == 0).then_some(true);
    let mut offset = 0;
    for ((line, marker), number) in split_lines(text).zip(markers).zip(1..) {
        match (marker, is_up) {
            (Some(Marker::Up { has_no_transaction }), _) => {
                // dbmate commits each section.
                let has_own_transaction = tool == Some(Tool::Dbmate) && ups > 1;
                let begin = if has_no_transaction { ";commit;" } else { ";commit;begin;" };
                script.push(number, if has_own_transaction { begin } else { ";" });
                script.has_no_transaction |= has_no_transaction;
                script.source_length = text.len();
                is_up = Some(true);
            }
            (Some(Marker::Down), _) => {
                if is_up == Some(true) {
                    script.source_length = offset;
                }
                is_up = Some(false);
            }
            (Some(Marker::NoTransaction), _) => script.has_no_transaction = true,
            (Some(Marker::StatementEnd), Some(true)) => script.push(number, ";"),
            (Some(_), _) => {}
            // sql-migrate drops these lines even from the body of a function.
            (None, _) if tool == Some(Tool::SqlMigrate) && line.starts_with("-- ") && !is_own_comment(line) => {}
            (None, Some(true)) => script.push(number, line),
            (None, Some(false)) => down.push_str(line),
            (None, None) => preamble.push_str(line),
        }
        offset += line.len();
    }

    if !split_script(&preamble).is_empty() {
        return Err(Refusal::of_file("a statement precedes the first marker; move it below the marker for up"));
    }
    script.skips_statements = !split_script(&down).is_empty();
    if tool == Some(Tool::NodePgMigrate) && ups == 0 && script.skips_statements {
        return Err(Refusal::of_file("node-pg-migrate would run the down section too; add `-- Up Migration` above"));
    }
    script.has_no_transaction |= split_lines(&preamble).any(is_own_comment);
    apply_comments(&mut script)?;
    Ok(script)
}

/// Acts on the comments that any file may have.
fn apply_comments(script: &mut UpScript) -> Result<(), Refusal> {
    for range in find_comments(&script.sql) {
        let comment = &script.sql[range.clone()];
        script.has_no_transaction |= is_own_comment(comment);
        if comment.starts_with(BREAKPOINT) {
            let semicolon = format!("{:1$}", ";", BREAKPOINT.len());
            script.sql.replace_range(range.start..range.start + BREAKPOINT.len(), &semicolon);
        }
    }
    match foreign::check_comments(&script.sql) {
        Some((offset, reason)) => Err(Refusal::at_line(script.line_at(offset), reason)),
        None => Ok(()),
    }
}

fn is_own_comment(line: &str) -> bool {
    line.strip_prefix("--").is_some_and(|text| text.trim().eq_ignore_ascii_case(&NO_TRANSACTION[3..]))
}

/// The marker on each line, if their sequence is one that the tool understands.
fn find_markers(text: &str, tool: Option<Tool>) -> Result<Vec<Option<Marker>>, Refusal> {
    let mut markers = Vec::new();
    let mut sequence = MarkerSequence::default();
    for (line, number) in split_lines(text).zip(1..) {
        let marker = match (marker_tool(line), tool) {
            (Some(own), Some(tool)) if own == tool => {
                let marker = parse_marker(line, tool).and_then(|marker| sequence.advance(marker, line, tool));
                Some(marker.map_err(|reason| Refusal::at_line(number, reason))?)
            }
            (Some(other), Some(tool)) if other != Tool::NodePgMigrate => {
                return Err(Refusal::at_line(number, format!("a marker of {other} in a file of {tool}; remove it")));
            }
            _ if sequence.is_substituting && !sequence.is_down && line.contains('$') => {
                return Err(Refusal::at_line(number, "ENVSUB is not supported; write the variable's value instead"));
            }
            _ => None,
        };
        markers.push(marker);
    }
    if sequence.is_in_statement {
        return Err(Refusal::of_file("StatementBegin lacks its StatementEnd; add that marker"));
    }
    Ok(markers)
}

#[derive(Default)]
struct MarkerSequence {
    has_up: bool,
    has_down: bool,
    is_down: bool,
    is_in_statement: bool,
    is_substituting: bool,
}

impl MarkerSequence {
    fn advance(&mut self, marker: Marker, line: &str, tool: Tool) -> Result<Marker, String> {
        let has_one_section = matches!(tool, Tool::Goose | Tool::NodePgMigrate);
        let is_misplaced = match marker {
            // node-pg-migrate takes a further marker within the up section for a comment.
            Marker::Up { .. } if tool == Tool::NodePgMigrate => self.has_up && self.is_down,
            Marker::Up { .. } => self.is_in_statement || (self.has_down && !self.has_up && tool != Tool::SqlMigrate),
            Marker::Down => self.is_in_statement || (has_one_section && self.has_down && !self.is_down),
            _ => false,
        };
        let is_second_up = tool == Tool::Goose && self.has_up && matches!(marker, Marker::Up { .. });
        if is_misplaced || is_second_up {
            return Err(format!("{tool} does not expect `{}` here; remove or move it", line.trim()));
        }

        match marker {
            Marker::Up { .. } => (self.has_up, self.is_down) = (true, false),
            Marker::Down => (self.has_down, self.is_down) = (true, true),
            Marker::StatementBegin | Marker::StatementEnd => self.is_in_statement = marker == Marker::StatementBegin,
            Marker::Substitution { is_on } => self.is_substituting = is_on,
            Marker::NoTransaction => {}
        }
        Ok(marker)
    }
}

/// The tool for which a line is meant as a marker, however it is spelled.
fn marker_tool(line: &str) -> Option<Tool> {
    let comment = line.trim().strip_prefix("--")?.trim_start_matches(['-', ' ', '\t']).to_lowercase();
    let mut words = comment.split_whitespace();
    match (words.next()?, words.next().unwrap_or_default()) {
        (first, _) if first.starts_with("+goose") => Some(Tool::Goose),
        ("+migrate", _) => Some(Tool::SqlMigrate),
        ("migrate:up" | "migrate:down", _) => Some(Tool::Dbmate),
        ("up" | "down", second) if second.starts_with("migration") => Some(Tool::NodePgMigrate),
        _ => None,
    }
}

/// Refuses a spelling that the tool would refuse, or take for a comment.
fn parse_marker(line: &str, tool: Tool) -> Result<Marker, String> {
    let up = |has_no_transaction| Some(Marker::Up { has_no_transaction });
    let words = |text: Option<&'_ str>| text.unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ");
    let marker = match tool {
        Tool::Goose if !line.starts_with("--") => None,
        Tool::Goose => match words(line.replace("--", "").trim().strip_prefix("+goose")).to_lowercase().as_str() {
            "up" => up(false),
            "down" => Some(Marker::Down),
            "statementbegin" => Some(Marker::StatementBegin),
            "statementend" => Some(Marker::StatementEnd),
            "no transaction" => Some(Marker::NoTransaction),
            "envsub on" => Some(Marker::Substitution { is_on: true }),
            "envsub off" => Some(Marker::Substitution { is_on: false }),
            _ => None,
        },
        Tool::SqlMigrate => match words(line.strip_prefix("-- +migrate ")).as_str() {
            "Up" => up(false),
            "Up notransaction" => up(true),
            "StatementBegin" => Some(Marker::StatementBegin),
            "StatementEnd" => Some(Marker::StatementEnd),
            other => (other.split(' ').next() == Some("Down")).then_some(Marker::Down),
        },
        Tool::Dbmate => match words(line.strip_prefix("--")).as_str() {
            "migrate:up" | "migrate:up transaction:true" => up(false),
            "migrate:up transaction:false" => up(true),
            other => (other.split(' ').next() == Some("migrate:down")).then_some(Marker::Down),
        },
        _ if line.trim_start_matches(['-', ' ', '\t']).starts_with(['u', 'U']) => up(false),
        _ => Some(Marker::Down),
    };
    let example = tool.required_marker().unwrap_or_default();
    marker.ok_or_else(|| {
        format!("`{}` is not a marker of {tool}, such as `{example}` at the start of a line", line.trim())
    })
}

/// With their ends, which for PostgreSQL include a lone CR.
pub(super) fn split_lines(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive(['\n', '\r'])
}
