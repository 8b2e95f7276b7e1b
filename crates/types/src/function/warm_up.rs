//! The requests that a script handles before its snapshot.

use std::str::FromStr;

use serde::Serialize;

use crate::ROUTE_METHODS;

/// The most requests of one function.
const MAX_REQUESTS: usize = 32;
/// The most bytes of all requests together, which the catalog stores with each version.
const MAX_BYTES: usize = 32 << 10;

/// An entry of `warm-up`: `METHOD /PATH`, optionally followed by a body in JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct WarmUpRequest {
    /// In upper case.
    pub method: String,
    /// With its query.
    pub path: String,
    /// Valid JSON.
    pub body: Option<String>,
}

impl FromStr for WarmUpRequest {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (method, rest) = split_word(text);
        let (path, body) = split_word(rest);
        if !ROUTE_METHODS.contains(&method) || !path.starts_with('/') {
            return Err(r#"expected METHOD /PATH [JSON], such as GET /health or POST /users {"name": "a"}"#.to_owned());
        }

        if !body.is_empty() {
            if matches!(method, "GET" | "HEAD") {
                return Err(format!("{method} has no body; write a space in the path as %20"));
            }
            serde_json::from_str::<serde_json::Value>(body)
                .map_err(|error| format!("the body is not JSON: {error}"))?;
        }
        let body = (!body.is_empty()).then(|| body.to_owned());
        Ok(Self { method: method.to_owned(), path: path.to_owned(), body })
    }
}

/// The first word, and the text after it.
fn split_word(text: &str) -> (&str, &str) {
    let text = text.trim();
    text.split_once(char::is_whitespace).map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

/// What is wrong with the entries of `warm-up`.
pub(super) fn list_problems(entries: &[String]) -> Vec<String> {
    let bytes: usize = entries.iter().map(String::len).sum();
    if entries.len() > MAX_REQUESTS || bytes > MAX_BYTES {
        let count = entries.len();
        return vec![format!("at most {MAX_REQUESTS} requests of 32KiB in all, not {count} of {bytes} bytes")];
    }
    let problem = |entry: &String| Some(format!("{entry:?}: {}", entry.parse::<WarmUpRequest>().err()?));
    entries.iter().filter_map(problem).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_body_is_all_that_follows_the_path() {
        let request: WarmUpRequest = " POST  /users?a=1\n{ \"name\": \"a b\" }\n".parse().unwrap();
        assert_eq!((request.method.as_str(), request.path.as_str()), ("POST", "/users?a=1"));
        assert_eq!(request.body.as_deref(), Some("{ \"name\": \"a b\" }"));
        assert_eq!("GET /".parse::<WarmUpRequest>().unwrap().body, None);
    }

    #[test]
    fn invalid_entries_are_explained() {
        for (entry, expected) in [
            ("/health", "expected METHOD /PATH"),
            ("get /health", "expected METHOD /PATH"),
            ("GET https://example.com/", "expected METHOD /PATH"),
            ("GET /a b", "GET has no body"),
            ("POST /users name=a", "not JSON"),
        ] {
            let problems = list_problems(&[entry.to_owned()]);
            assert!(problems.len() == 1 && problems[0].contains(expected), "{entry}: {problems:?}");
        }
        assert!(list_problems(&vec!["GET /".to_owned(); MAX_REQUESTS]).is_empty());
        assert!(list_problems(&vec!["GET /".to_owned(); MAX_REQUESTS + 1])[0].contains("at most"));
        assert!(list_problems(&[format!("GET /{}", "a".repeat(MAX_BYTES))])[0].contains("at most"));
    }
}
