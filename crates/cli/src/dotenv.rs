//! `.env` files, as the dotenv libraries and Docker Compose read them. `$` is not expanded, because it occurs in
//! passwords. Messages name lines, and never quote a value.

use std::path::Path;

/// Whose rules apply where readers differ.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// Those of Docker Compose: a comment follows a space, and double quotes have a shell's escapes.
    Compose,
    /// Those of Node's dotenv: any `#` outside of quotes starts a comment, the only escapes are `\n` and `\r`, and
    /// `NAME: VALUE` is allowed.
    Wrangler,
}

impl Dialect {
    /// Wrangler's files are `.dev.vars` and `.dev.vars.ENVIRONMENT`.
    pub(crate) fn of(file: &Path) -> Self {
        let is_wranglers = file.file_name().is_some_and(|name| name.to_string_lossy().starts_with(".dev.vars"));
        if is_wranglers { Self::Wrangler } else { Self::Compose }
    }
}

/// One `NAME=VALUE`. Not `Debug`, because the value is a secret.
pub(crate) struct Assignment {
    /// Where it starts, from 1.
    pub(crate) line: usize,
    pub(crate) name: String,
    pub(crate) value: String,
}

/// The assignments in the order of the file.
///
/// # Errors
/// One message for each invalid line.
pub(crate) fn parse(text: &str, dialect: Dialect) -> Result<Vec<Assignment>, Vec<String>> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut assignments = Vec::new();
    let mut problems = Vec::new();
    let mut rest = text.as_str();
    let mut line = 1;
    let mut counted = 0;
    loop {
        rest = rest.trim_start();
        let start = text.len() - rest.len();
        line += text[counted..start].matches('\n').count();
        counted = start;
        let (first_line, following) = rest.split_once('\n').unwrap_or((rest, ""));
        if first_line.is_empty() {
            return if problems.is_empty() { Ok(assignments) } else { Err(problems) };
        }
        if first_line.starts_with('#') {
            rest = following;
            continue;
        }

        match parse_assignment(rest, line, dialect) {
            Ok((assignment, after)) => {
                assignments.push(assignment);
                rest = after;
            }
            Err(why) => {
                problems.push(format!("line {line}: {why}"));
                rest = following;
            }
        }
    }
}

/// Returns the text after the assignment too.
fn parse_assignment(text: &str, line: usize, dialect: Dialect) -> Result<(Assignment, &str), &'static str> {
    let text = text.strip_prefix("export").filter(|rest| rest.starts_with([' ', '\t'])).unwrap_or(text);
    let is_wranglers = dialect == Dialect::Wrangler;
    let with_colon = text.split_once(": ").filter(|(name, _)| is_wranglers && !name.contains(['=', '\n']));
    let pair = with_colon.or_else(|| text.split_once('=').filter(|(name, _)| !name.contains('\n')));
    let (name, rest) = pair.ok_or("expected NAME=VALUE")?;
    let name = name.trim();
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte)) {
        return Err("expected a name of letters, digits and '_' before '='");
    }

    let unpadded = rest.trim_start_matches([' ', '\t']);
    let (value, after) = match unpadded.chars().next() {
        Some(quote @ ('"' | '\'' | '`')) if is_wranglers => parse_verbatim(&unpadded[1..], quote)?,
        Some(quote @ ('"' | '\'' | '`')) => parse_quoted(&unpadded[1..], quote)?,
        Some(_) | None => {
            let (value, after) = rest.split_once('\n').unwrap_or((rest, ""));
            let comments: &[&str] = if is_wranglers { &["#"] } else { &[" #", "\t#"] };
            let end = comments.iter().filter_map(|comment| value.find(comment)).min();
            (value[..end.unwrap_or(value.len())].trim().to_owned(), after)
        }
    };
    Ok((Assignment { line, name: name.to_owned(), value }, after))
}

/// `text` starts after the opening quote. Only double quotes have escapes.
fn parse_quoted(text: &str, quote: char) -> Result<(String, &str), &'static str> {
    let mut value = String::new();
    let mut letters = text.chars();
    loop {
        match letters.next().ok_or("the quote is never closed")? {
            letter if letter == quote => break,
            '\\' if quote == '"' => match letters.next().ok_or("the quote is never closed")? {
                'n' => value.push('\n'),
                'r' => value.push('\r'),
                't' => value.push('\t'),
                escaped @ ('"' | '\\' | '$') => value.push(escaped),
                other => value.extend(['\\', other]),
            },
            letter => value.push(letter),
        }
    }

    let after = skip_comment(letters.as_str());
    Ok((value, after.ok_or("text follows the closing quote; write \\\" for a quote inside double quotes")?))
}

/// As [`parse_quoted`]. A backslash lets a quote be part of the value, and stays there.
fn parse_verbatim(text: &str, quote: char) -> Result<(String, &str), &'static str> {
    let mut found = None;
    for (end, _) in text.match_indices(quote) {
        found = skip_comment(&text[end + 1..]).map(|after| (&text[..end], after)).or(found);
        if !text[..end].ends_with('\\') {
            break;
        }
    }
    let (value, after) = found.ok_or("the quote is not closed at the end of a line")?;
    Ok((if quote == '"' { value.replace("\\n", "\n").replace("\\r", "\r") } else { value.to_owned() }, after))
}

/// The next lines, if the first one has at most a comment.
fn skip_comment(text: &str) -> Option<&str> {
    let (trailing, after) = text.split_once('\n').unwrap_or((text, ""));
    (trailing.trim().is_empty() || trailing.trim_start().starts_with('#')).then_some(after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_as_people_write_them() {
        let text = "# comment\r\n\r\nexport A=1\r\n  B = two words  # note\nC=pa$$#word\nD='x \\n \"y\"'\n\
                    E=\"-----BEGIN\nKEY\\n\\\"\" # note\nF=\nexported=a=b\rG= # nothing";
        let read: Vec<_> =
            parse(text, Dialect::Compose).unwrap().into_iter().map(|it| (it.line, it.name, it.value)).collect();
        let expected = [
            (3, "A", "1"),
            (4, "B", "two words"),
            (5, "C", "pa$$#word"),
            (6, "D", "x \\n \"y\""),
            (7, "E", "-----BEGIN\nKEY\n\""),
            (9, "F", ""),
            (10, "exported", "a=b"),
            (11, "G", ""),
        ];
        assert_eq!(read, expected.map(|(line, name, value)| (line, name.to_owned(), value.to_owned())));
    }

    #[test]
    fn wranglers_file_is_read_as_by_wrangler() {
        let text = r##"
            A="C:\temp\\x\n" # note
            B=abc#note
            C="{\"a\": \"#1\"}"
            D="C:\"
            E: a=b
            F='x\n'"##;
        let values =
            parse(text, Dialect::of(Path::new("app/.dev.vars.staging"))).unwrap().into_iter().map(|it| it.value);
        let expected = ["C:\\temp\\\\x\n", "abc", r##"{\"a\": \"#1\"}"##, "C:\\", "a=b", "x\\n"];
        assert_eq!(values.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn every_invalid_line_is_named_without_its_value() {
        let problems =
            parse("hunter2\nA=1\nB='hunter2' x\nMY KEY=hunter2\nC=\"hunter2", Dialect::Compose).err().unwrap();
        let lines: Vec<_> = problems.iter().filter_map(|problem| problem.split(':').next()).collect();
        assert_eq!(lines, ["line 1", "line 3", "line 4", "line 5"]);
        assert!(!problems.concat().contains("hunter2"));
    }
}
