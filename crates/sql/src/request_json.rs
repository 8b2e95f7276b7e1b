//! Reads requests in the shapes of Neon's HTTP driver.

use http::HeaderMap;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::{Parameter, SqlError, SqlRequest, Statement, Transaction};

const EXPECTED: &str = r#"expected {"query": "...", "params": [...]}, or {"queries": [...]} with a list of those"#;

/// Values stay JSON text, so that a number keeps all its digits.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct RequestDocument<'a> {
    query: Option<String>,
    #[serde(borrow)]
    params: Option<Vec<&'a RawValue>>,
    array_mode: Option<bool>,
    #[serde(borrow)]
    queries: Option<Vec<RequestDocument<'a>>>,
}

/// The request that these headers and this body describe.
///
/// # Errors
/// `bad_request`, with what was expected.
pub fn parse_request(headers: &HeaderMap, body: &[u8]) -> Result<SqlRequest, SqlError> {
    let mut document: RequestDocument<'_> = serde_json::from_slice(body).map_err(invalid_json)?;
    let raw_text = read_flag(headers, "neon-raw-text-output")?.unwrap_or(false);
    let array_mode = document.array_mode.or(read_flag(headers, "neon-array-mode")?).unwrap_or(false);
    let modes = transaction_modes(headers)?;

    let Some(queries) = document.queries.take() else {
        if !modes.is_empty() {
            return Err(SqlError::bad_request("the headers neon-batch-* are for transactions: send `queries`"));
        }
        return Ok(SqlRequest { statements: vec![read_statement(document, array_mode)?], transaction: None, raw_text });
    };
    if document.query.is_some() || document.params.is_some() {
        return Err(SqlError::bad_request(EXPECTED));
    }
    let statements = queries.into_iter().map(|query| read_statement(query, array_mode)).collect::<Result<_, _>>()?;
    let transaction = Transaction { begin: format!("BEGIN{modes}"), script: None };
    Ok(SqlRequest { statements, transaction: Some(transaction), raw_text })
}

pub(crate) fn invalid_json(error: serde_json::Error) -> SqlError {
    SqlError::bad_request(format!("invalid request ({error}): {EXPECTED}"))
}

fn read_statement(document: RequestDocument<'_>, array_mode: bool) -> Result<Statement, SqlError> {
    let (Some(text), None) = (document.query, document.queries) else { return Err(SqlError::bad_request(EXPECTED)) };
    let values = document.params.unwrap_or_default();
    let parameters = values.into_iter().map(Parameter::from_json).collect::<Result<_, _>>()?;
    Ok(Statement { text, parameters, array_mode: document.array_mode.unwrap_or(array_mode) })
}

/// What follows `BEGIN`.
fn transaction_modes(headers: &HeaderMap) -> Result<String, SqlError> {
    let level = match headers.get("neon-batch-isolation-level").map(http::HeaderValue::as_bytes) {
        None => "",
        Some(b"Serializable") => " ISOLATION LEVEL SERIALIZABLE",
        Some(b"RepeatableRead") => " ISOLATION LEVEL REPEATABLE READ",
        Some(b"ReadCommitted") => " ISOLATION LEVEL READ COMMITTED",
        Some(b"ReadUncommitted") => " ISOLATION LEVEL READ UNCOMMITTED",
        Some(_) => {
            let expected = "Serializable, RepeatableRead, ReadCommitted or ReadUncommitted";
            return Err(SqlError::bad_request(format!("invalid isolation level: expected {expected}")));
        }
    };
    let access = read_flag(headers, "neon-batch-read-only")?.map(|is| if is { " READ ONLY" } else { " READ WRITE" });
    let deferral =
        read_flag(headers, "neon-batch-deferrable")?.map(|is| if is { " DEFERRABLE" } else { " NOT DEFERRABLE" });
    Ok([level, access.unwrap_or_default(), deferral.unwrap_or_default()].concat())
}

fn read_flag(headers: &HeaderMap, name: &'static str) -> Result<Option<bool>, SqlError> {
    match headers.get(name).map(http::HeaderValue::as_bytes) {
        None => Ok(None),
        Some(b"true") => Ok(Some(true)),
        Some(b"false") => Ok(Some(false)),
        Some(_) => Err(SqlError::bad_request(format!("invalid header {name}: expected true or false"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parameter::ListFormat;

    fn parse(headers: &[(&'static str, &str)], body: &str) -> Result<SqlRequest, SqlError> {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        parse_request(&headers, body.as_bytes())
    }

    #[test]
    fn parameters_keep_their_digits_and_lists_become_arrays() {
        let body = r#"{"query":"","params":[null, 12345678901234567890.10, true, "a\n", {"a": 1}, [[1,null],["\"\\","NULL"]]]}"#;
        let parameters = parse(&[], body).unwrap().statements.remove(0).parameters;
        let texts = ["12345678901234567890.10", "true", "a\n", r#"{"a": 1}"#, r#"{{"1",NULL},{"\"\\","NULL"}}"#];
        let encoded: Vec<_> =
            parameters.iter().map(|parameter| parameter.encode(ListFormat::default()).unwrap()).collect();
        assert_eq!(encoded[0], None);
        assert_eq!(encoded[1..], texts.map(|text| Some(text.into())));
    }

    #[test]
    fn headers_set_the_modes_of_a_transaction() {
        let headers = [("neon-batch-isolation-level", "Serializable"), ("neon-batch-read-only", "true")];
        let request = parse(&headers, r#"{"queries":[]}"#).unwrap();
        assert_eq!(request.transaction.unwrap().begin, "BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY");
        assert!(parse(&headers, r#"{"query":"select 1"}"#).is_err(), "a single statement would ignore them");
    }

    #[test]
    fn other_shapes_are_refused() {
        for body in [
            "",
            "{}",
            r#"{"sql":"select 1"}"#,
            r#"{"query":"select 1","queries":[]}"#,
            r#"{"queries":[{"queries":[]}]}"#,
            r#"{"query":"select $1","params":{"a":1}}"#,
            r#"{"query":"select $1","params":[[[[[[[[1]]]]]]]]}"#,
        ] {
            assert!(parse(&[], body).is_err(), "{body}");
        }
        assert!(parse(&[("neon-array-mode", "yes")], r#"{"query":""}"#).is_err());
        assert!(parse(&[("neon-batch-isolation-level", "snapshot")], r#"{"queries":[]}"#).is_err());
    }
}
