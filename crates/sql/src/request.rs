//! A request: one statement, or one whole transaction.

use onrush_types::{Code, Label};

use crate::{Parameter, SqlError};

/// Maximum size of a request, and of its results as JSON.
pub const MAX_BYTES: usize = 16 << 20;

const MAX_STATEMENTS: usize = 10_000;

/// The protocol counts them in 16 bits.
const MAX_PARAMETERS: usize = 65_535;

const MAX_KEYWORD_BYTES: usize = 16;

/// Who sends a request. Callers share the connections equally.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Caller {
    /// A client of the API, or a migration.
    Operator,
    /// A function in the database's namespace.
    Function(Label),
}

/// One statement with its parameters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Statement {
    /// SQL with the placeholders `$1`, `$2` and so on.
    pub text: String,
    /// In the order of the placeholders.
    pub parameters: Vec<Parameter>,
    /// Rows are arrays instead of objects.
    pub array_mode: bool,
}

impl Statement {
    /// A statement whose rows are objects. The parameters are in PostgreSQL's text format, and `None` is NULL.
    pub fn new(text: impl Into<String>, parameters: impl IntoIterator<Item = Option<String>>) -> Self {
        let parameters = parameters.into_iter().map(|text| text.map_or(Parameter::Null, Parameter::Text));
        Self { text: text.into(), parameters: parameters.collect(), array_mode: false }
    }

    /// A statement without parameters.
    pub fn plain(text: impl Into<String>) -> Self {
        Self::new(text, [])
    }
}

/// What surrounds the statements of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// `BEGIN`, with the transaction's modes.
    pub begin: String,
    /// Any number of further statements. They run last, and their rows are dropped.
    pub script: Option<String>,
}

/// All that runs on one connection between two resets of its session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SqlRequest {
    /// Exactly one, unless there is a `transaction` or it is a [session](Self::session).
    pub statements: Vec<Statement>,
    /// With it, the results are a list.
    pub transaction: Option<Transaction>,
    /// All values are PostgreSQL's text, also those that JSON has a type for.
    pub raw_text: bool,
}

impl SqlRequest {
    /// One statement, which commits by itself.
    pub fn single(statement: Statement) -> Self {
        Self { statements: vec![statement], transaction: None, raw_text: false }
    }

    /// Statements that commit together, at the server's default isolation level.
    pub fn transaction(statements: Vec<Statement>) -> Self {
        let transaction = Transaction { begin: "BEGIN".to_owned(), script: None };
        Self { statements, transaction: Some(transaction), raw_text: false }
    }

    /// A transaction that ends with a script. The script is sent only if all statements have succeeded.
    pub fn migration(begin: String, statements: Vec<Statement>, script: String) -> Self {
        Self { statements, transaction: Some(Transaction { begin, script: Some(script) }), raw_text: false }
    }

    /// Statements that start and end their transactions themselves, in one session. What follows the last `COMMIT` is
    /// committed too. The results are not JSON, and an error tells [where it occurred](SqlError::failed_statement).
    pub fn session(statements: Vec<Statement>) -> Self {
        Self { statements, transaction: None, raw_text: false }
    }

    pub(crate) const fn is_session(&self) -> bool {
        self.transaction.is_none() && self.statements.len() > 1
    }

    /// Whether its transaction stays open while the server waits for this node.
    pub(crate) fn has_round_trips(&self) -> bool {
        let has_list = |statement: &Statement| statement.parameters.iter().any(Parameter::is_list);
        self.script().is_some() || (self.transaction.is_some() && self.statements.iter().any(has_list))
    }

    /// Asks for all values as text.
    #[must_use]
    pub fn with_raw_text(self) -> Self {
        Self { raw_text: true, ..self }
    }

    pub(crate) fn script(&self) -> Option<&str> {
        self.transaction.as_ref()?.script.as_deref()
    }

    /// About its size on the wire, with the framing of each statement and parameter.
    pub(crate) fn size(&self) -> usize {
        let parameters = self.statements.iter().flat_map(|statement| &statement.parameters);
        let parameters: usize = parameters.map(|value| 4 + value.size()).sum();
        let texts: usize = self.statements.iter().map(|statement| 40 + statement.text.len()).sum();
        texts + parameters + self.script().map_or(0, str::len)
    }

    /// The first keyword, in capitals. Unlike the text, it contains no data.
    pub fn operation(&self) -> String {
        let keyword = match (&self.transaction, self.statements.first()) {
            (None, Some(statement)) => keywords(&statement.text).next(),
            _ => Some("transaction"),
        };
        keyword.filter(|word| word.len() <= MAX_KEYWORD_BYTES).unwrap_or("query").to_ascii_uppercase()
    }

    /// Refuses what cannot be sent, or would not be atomic.
    pub(crate) fn check(&self) -> Result<(), SqlError> {
        if self.size() > MAX_BYTES || self.statements.len() > MAX_STATEMENTS {
            let message = format!("a request may have {MAX_STATEMENTS} statements and {} MiB", MAX_BYTES >> 20);
            return Err(SqlError::new(Code::TooLarge, message));
        }
        let mut texts = self.statements.iter().map(|statement| statement.text.as_str()).chain(self.script());
        if texts.any(|text| text.contains('\0')) {
            return Err(SqlError::bad_request("a statement contains the character NUL"));
        }
        if self.statements.iter().any(|statement| statement.parameters.len() > MAX_PARAMETERS) {
            let message = format!("a statement may have {MAX_PARAMETERS} parameters: pass many values as one array");
            return Err(SqlError::new(Code::TooLarge, message));
        }
        if !self.is_session() && self.statements.iter().any(|statement| controls_transaction(&statement.text)) {
            return Err(SqlError::bad_request(
                "a statement cannot start or end a transaction, because no connection is held between requests: send \
                 all its statements in one request, with transaction([...]) or `queries`",
            ));
        }
        Ok(())
    }
}

/// Whether a statement starts or ends a transaction. Savepoints do neither.
pub fn controls_transaction(statement: &str) -> bool {
    let is_any = |word: &str, names: &[&str]| names.iter().any(|name| word.eq_ignore_ascii_case(name));
    let mut words = keywords(statement);
    match words.next() {
        Some(word) if is_any(word, &["rollback"]) => !words.take(2).any(|word| is_any(word, &["to"])),
        Some(word) if is_any(word, &["prepare"]) => words.next().is_some_and(|word| is_any(word, &["transaction"])),
        Some(word) => is_any(word, &["begin", "start", "commit", "end", "abort"]),
        None => false,
    }
}

/// The words with which a statement starts.
fn keywords(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        text = skip_blanks(text);
        let end = text.find(|next: char| !next.is_alphanumeric() && next != '_').unwrap_or(text.len());
        let (word, rest) = text.split_at(end);
        text = rest;
        (!word.is_empty()).then_some(word)
    })
}

/// Skips white space, comments and empty statements.
fn skip_blanks(mut text: &str) -> &str {
    let mut comment_depth = 0_usize;
    while let Some(next) = text.chars().next() {
        if let Some(rest) = text.strip_prefix("/*") {
            comment_depth += 1;
            text = rest;
        } else if comment_depth > 0 && text.starts_with("*/") {
            comment_depth -= 1;
            text = &text[2..];
        } else if comment_depth > 0 || next.is_whitespace() || next == ';' {
            text = &text[next.len_utf8()..];
        } else if text.starts_with("--") {
            text = text.trim_start_matches(|next| next != '\n' && next != '\r');
        } else {
            break;
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_that_start_or_end_a_transaction_are_recognized() {
        for text in [
            "BEGIN",
            "start transaction read only",
            " ;commit;",
            "-- a\nEND",
            "/* a /* é */ b */ abort",
            "rollback work and chain",
            "prepare/**/transaction 'a'",
        ] {
            assert!(controls_transaction(text), "{text}");
        }
        for text in [
            "",
            "select 'commit'",
            "-- commit",
            "/* /* */ commit",
            "rollback to a",
            "ROLLBACK WORK TO SAVEPOINT a",
            "prepare transactions as select 1",
            "do $$ begin end $$",
        ] {
            assert!(!controls_transaction(text), "{text}");
        }
    }
}
