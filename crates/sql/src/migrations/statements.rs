//! Splits a script into statements as PostgreSQL does, far enough to see what kind each one is. Pure.

use std::ops::Range;

/// A statement of a script.
#[derive(Debug, Default)]
pub(super) struct ScriptStatement {
    /// From its first token to its end, with the semicolon.
    pub(super) range: Range<usize>,
    /// Its keywords and names outside of parentheses, in lower case. A leading `\` counts as a word.
    words: Vec<String>,
}

impl ScriptStatement {
    pub(super) fn words(&self) -> Vec<&str> {
        self.words.iter().map(String::as_str).collect()
    }
}

/// The comments outside of quotes, without the ends of their lines.
pub(super) fn find_comments(script: &str) -> Vec<Range<usize>> {
    let mut comments = Vec::new();
    let mut at = 0;
    while at < script.len() {
        let (token, length) = next_token(&script[at..]);
        if token == Token::Comment {
            comments.push(at..at + length);
        }
        at += length;
    }
    comments
}

/// The statements, without empty ones.
pub(super) fn split_script(script: &str) -> Vec<ScriptStatement> {
    let mut statements = Vec::new();
    let mut current: Option<ScriptStatement> = None;
    let mut parentheses = 0_u32;
    // `BEGIN ATOMIC ... END` contains semicolons, and `CASE ... END` may occur in it.
    let mut blocks = 0_u32;
    let mut at = 0;
    while at < script.len() {
        let start = at;
        let (token, length) = next_token(&script[at..]);
        at += length;
        if matches!(token, Token::Blank | Token::Comment) || (token == Token::Symbol(';') && current.is_none()) {
            continue;
        }
        if token == Token::Symbol('\\') && current.is_none() {
            // A command of psql ends with its line.
            at += line_length(&script[at..]);
            let command = script[start + 1..at].split_whitespace().next().unwrap_or_default();
            statements.push(ScriptStatement { range: start..at, words: vec!["\\".to_owned(), command.to_owned()] });
            continue;
        }

        let statement = current.get_or_insert_with(|| ScriptStatement { range: start..at, words: Vec::new() });
        statement.range.end = at;
        match token {
            Token::Symbol(';') if parentheses == 0 && blocks == 0 => statements.extend(current.take()),
            Token::Symbol('(') => parentheses += 1,
            Token::Symbol(')') => parentheses = parentheses.saturating_sub(1),
            Token::Word if parentheses == 0 => {
                let word = script[start..at].to_lowercase();
                match word.as_str() {
                    "atomic" if statement.words.last().is_some_and(|last| last == "begin") => blocks += 1,
                    "case" if blocks > 0 => blocks += 1,
                    "end" => blocks = blocks.saturating_sub(1),
                    _ => {}
                }
                statement.words.push(word);
            }
            Token::Symbol(_) | Token::Word | Token::Text | Token::Blank | Token::Comment => {}
        }
    }
    statements.extend(current);
    statements
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Token {
    Blank,
    Comment,
    /// A keyword, a number, or a name with its quotes.
    Word,
    /// A string constant.
    Text,
    Symbol(char),
}

/// The first token and its length. One that is not terminated reaches to the end, and the server reports it.
fn next_token(text: &str) -> (Token, usize) {
    let through = |from: usize, end: &str| text[from..].find(end).map_or(text.len(), |at| from + at + end.len());
    let first = text.chars().next().unwrap_or(' ');
    match text.as_bytes() {
        [b'-', b'-', ..] => (Token::Comment, line_length(text)),
        [b'/', b'*', ..] => (Token::Comment, comment_length(text.as_bytes())),
        [b'e' | b'E', b'\'', ..] => (Token::Text, escaped_text_length(text.as_bytes())),
        [b'\'', ..] => (Token::Text, through(1, "'")),
        [b'"', ..] => (Token::Word, through(1, "\"")),
        [b'$', ..] => dollar_tag(text).map_or((Token::Symbol('$'), 1), |tag| (Token::Text, through(tag.len(), tag))),
        _ if first.is_ascii_whitespace() => (Token::Blank, 1),
        _ if is_word_letter(first) => {
            (Token::Word, text.find(|letter| !is_word_letter(letter) && letter != '$').unwrap_or(text.len()))
        }
        _ => (Token::Symbol(first), 1),
    }
}

fn line_length(text: &str) -> usize {
    text.find(['\n', '\r']).unwrap_or(text.len())
}

const fn is_word_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_' || !letter.is_ascii()
}

/// `$$` or `$name$`.
fn dollar_tag(text: &str) -> Option<&str> {
    let end = 1 + text[1..].find(|letter| !is_word_letter(letter))?;
    (text[end..].starts_with('$') && !text.as_bytes()[1].is_ascii_digit()).then(|| &text[..=end])
}

/// Comments nest.
fn comment_length(text: &[u8]) -> usize {
    let mut depth = 1;
    let mut at = 2;
    while depth > 0 && at < text.len() {
        match text[at..] {
            [b'/', b'*', ..] => (depth, at) = (depth + 1, at + 2),
            [b'*', b'/', ..] => (depth, at) = (depth - 1, at + 2),
            _ => at += 1,
        }
    }
    at
}

fn escaped_text_length(text: &[u8]) -> usize {
    let mut at = 2;
    while at < text.len() {
        match text[at..] {
            [b'\\', ..] | [b'\'', b'\'', ..] => at += 2,
            [b'\'', ..] => return at + 1,
            _ => at += 1,
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_semicolons_between_statements_split() {
        let statements = [
            "select ';', 'it''s;', E'\\';', \"a;\", a$b$;",
            "do $x$ begin commit; perform $$;$$; end $x$;",
            "create rule r as on insert to t do (select 1; select 2);",
            "create function f() returns int begin atomic select case when true then 1 end; select $1; end;",
            "select 'größe', /* a; /* b; */ c; */ größe",
        ];
        let script = format!("-- a; b\n;;{} -- end;", statements.join("\n--> statement-breakpoint\n"));
        let found: Vec<_> = split_script(&script).into_iter().map(|statement| &script[statement.range]).collect();
        assert_eq!(found, statements);
    }

    #[test]
    fn a_script_that_breaks_off_anywhere_is_split() {
        let script = "select E'ä\\ö', $ä$ü$ä$, \"ß\" /* é */ $";
        for (end, _) in script.char_indices().skip(1) {
            assert_eq!(split_script(&script[..end]).len(), 1, "{}", &script[..end]);
        }
    }
}
