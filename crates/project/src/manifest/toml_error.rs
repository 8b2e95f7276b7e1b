//! Adds what to write instead to errors of the TOML parser, which know types but not manifests.

use toml::{
    Table, Value,
    de::{DeTable, Error},
};

use crate::similar_name::find_similar;

/// Keys of other tools, and those of a function in `onrush.toml`.
const EQUIVALENT_KEYS: [(&str, &str); 13] = [
    ("allowed_outbound_hosts", "egress"),
    ("command", "build"),
    ("component", "source"),
    ("env", "environment"),
    ("file", "source"),
    ("hosts", "egress"),
    ("key_value_stores", "stores"),
    ("module", "source"),
    ("path", "source"),
    ("process", "source"),
    ("variables", "environment"),
    ("vars", "environment"),
    ("wasm", "source"),
];

/// The text of an error in a manifest, with what to write instead.
pub(super) fn explain(error: &Error, text: &str) -> String {
    let manifest = toml::from_str::<Table>(text).ok();
    let hint = manifest.as_ref().and_then(find_wrong_table).map(str::to_owned);
    let hint = hint.or_else(|| quote_free_text(error, text)).or_else(|| explain_message(error.message()));
    // The parser's text ends with a line break.
    hint.map_or_else(|| error.to_string(), |hint| format!("{error}{hint}"))
}

/// Finds `[route]` for `[[route]]`, and the reverse.
fn find_wrong_table(manifest: &Table) -> Option<&'static str> {
    let is_list = |value: &Value| value.as_array().is_some_and(|items| items.iter().all(Value::is_table));
    let functions = manifest.get("function");
    let in_functions = |matches: &dyn Fn(&Value) -> bool| {
        functions.and_then(Value::as_table).is_some_and(|functions| functions.values().any(matches))
    };
    if manifest.get("route").is_some_and(Value::is_table) {
        return Some("write [[route]], because a manifest can have several routes");
    }
    for (key, advice) in [("schedule", "write [[schedule]]"), ("trigger", "write [[trigger]]")] {
        if manifest.get(key).is_some_and(Value::is_table) {
            return Some(advice);
        }
    }
    let has_named_tables = |value: &Value| value.as_table().is_some_and(|named| named.values().all(Value::is_table));
    if manifest.get("database").is_some_and(|databases| !has_named_tables(databases)) {
        return Some("write [database.NAME], with single brackets and the name that functions list in `databases`");
    }
    if functions.is_some_and(is_list) || in_functions(&is_list) {
        return Some("write [function.NAME], with single brackets");
    }
    in_functions(&|value: &Value| !value.is_table()).then_some("write [function.NAME], with the name of the function")
}

/// Suggests quotes where any text is valid. Other strings have a syntax, which a number in quotes would not satisfy.
fn quote_free_text(error: &Error, text: &str) -> Option<String> {
    let span = error.span().filter(|_| error.message().ends_with("expected a string"))?;
    let manifest = DeTable::parse(text).ok()?;
    let functions = manifest.get_ref().get("function")?.get_ref().as_table()?.values();
    let tables = functions.flat_map(|function| ["environment", "annotations"].map(|key| function.get_ref().get(key)));
    let mut values = tables.filter_map(|table| table?.get_ref().as_table()).flat_map(DeTable::values);
    let value = values.find(|value| value.span() == span)?.get_ref();

    // As written, because the parser's message has 1.1 for 1.10.
    let written = text.get(span).filter(|_| !value.is_table() && !value.is_array())?;
    Some(format!("write it in quotes: \"{written}\""))
}

/// What to write instead, by the parser's message.
pub(super) fn explain_message(message: &str) -> Option<String> {
    let quoted: Vec<&str> = message.split('`').skip(1).step_by(2).collect();
    if message.starts_with("unknown field") {
        let (unknown, known) = quoted.split_first()?;
        let equivalent = EQUIVALENT_KEYS.iter().find(|(key, _)| key == unknown).map(|(_, equivalent)| *equivalent);
        let equivalent = equivalent.filter(|equivalent| known.contains(equivalent));
        let meant = equivalent.or_else(|| find_similar(unknown, known.iter().copied()))?;
        return Some(format!("did you mean `{meant}`?"));
    }
    let (_, value) = message.split_once("invalid type: ").or_else(|| message.split_once("invalid value: "))?;
    if value.ends_with("expected a duration") {
        let is_valid = |text: &String| humantime::parse_duration(text).is_ok_and(|duration| !duration.is_zero());
        let number = value.split(['`', '"']).nth(1).filter(|number| number.parse::<f64>().is_ok());
        let example = number.map(|number| format!("{number}s")).filter(is_valid);
        return Some(format!(
            "write it in quotes and with a unit, such as \"{}\"",
            example.as_deref().unwrap_or("30s")
        ));
    }
    let text = value.strip_prefix("string ").and_then(|rest| rest.strip_suffix(", expected a sequence"))?;
    let items: Vec<_> = text.split(',').map(str::trim).collect();
    Some(format!("write a list: [{}]", items.join("\", \"")))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use crate::manifest::Manifest;

    #[test]
    fn errors_say_what_to_write_instead() {
        for (text, hint) in [
            ("[function.a]\nsource = 'a'\ntimeout = 5", "such as \"5s\""),
            ("[function.a]\nsource = 'a'\ntimeout = '5'", "such as \"5s\""),
            ("[function.a]\nsource = 'a'\ntimeout = 'soon'", "such as \"30s\""),
            ("[function.a]\nsource = 'a'\nenv = { A = 'b' }", "did you mean `environment`?"),
            ("[function.a]\nwasm = 'a'", "did you mean `source`?"),
            ("[function.a]\nsource = 'a'\nmemroy = '1MiB'", "did you mean `memory`?"),
            ("[function.a]\nsource = 'a'\nenvironment = { PORT = 80 }", "in quotes: \"80\""),
            ("[function.a]\nsource = 'a'\negress = 'https://a.example'", "a list: [\"https://a.example\"]"),
            ("[functions.a]\nsource = 'a'", "did you mean `function`?"),
            ("[function.a]\nsource = 'a'\n[route]\npath = '/'\nfunction = 'a'", "write [[route]]"),
            ("[[function]]\nsource = 'a'", "write [function.NAME], with single brackets"),
            ("[[function.a]]\nsource = 'a'", "write [function.NAME], with single brackets"),
            ("[function]\nsource = 'a'", "with the name of the function"),
            ("[function.a]\nsource = 'a'\n[[route]]\npath = '/'\nfunction = 'a'\nmethods = 'GET'", "a list: [\"GET\"]"),
            ("[function.a]\nsource = 'a'\n[[route]]\npaht = '/'\nfunction = 'a'", "did you mean `path`?"),
        ] {
            let why = Manifest::parse(text, PathBuf::from(".")).unwrap_err();
            assert!(why.contains(hint), "{text}: {why}");
        }
    }

    #[test]
    fn hints_suggest_only_values_of_the_right_form() {
        let route = "[[route]]\npath = '/'\nfunction = 'a'\n";
        for (text, hint) in [
            ("queue = { rate = 10 }", Some(r#"such as "10/s""#)),
            ("queue.per-key.rate = 0.5", Some(r#"such as "10/s""#)),
            ("timeout = -5", Some(r#"such as "30s""#)),
            ("timeout = 0", Some(r#"such as "30s""#)),
            ("environment = { VERSION = 1.10 }", Some(r#"in quotes: "1.10""#)),
            ("annotations.public = true", Some(r#"in quotes: "true""#)),
            ("stores = 'a, b'", Some(r#"a list: ["a", "b"]"#)),
            (&format!("{route}filters = [{{ use = 'rate-limit', rate = 10 }}]"), Some(r#"such as "10/s""#)),
            (&format!("{route}filters = [{{ use = 'retry', backoff = 5 }}]"), Some(r#"such as "500ms""#)),
            (&format!("{route}methods = [1]"), None),
            ("egress = [443]", None),
            ("[[schedule]]\nfunction = 'a'\ncron = 5", None),
        ] {
            let why = Manifest::parse(&format!("[function.a]\nsource = 'a'\n{text}"), PathBuf::from(".")).unwrap_err();
            assert!(hint.map_or(!why.contains("in quotes"), |hint| why.contains(hint)), "{text}: {why}");
        }
    }
}
