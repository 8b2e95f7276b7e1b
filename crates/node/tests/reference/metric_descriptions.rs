//! The tables of metrics, one for each crate, from the descriptions that `/metrics` shows as `# HELP`.
//!
//! The sources are read instead of a running node, which has many metrics only after their first event. A description
//! is a call of `describe_counter!`, `describe_gauge!` or `describe_histogram!`. Code that renders metrics itself has a
//! tuple or a call with a name, a type and a description in a row. A name is a literal, or a constant of the same file.

use std::collections::{BTreeMap, BTreeSet};

use onrush_reference::{assert_blocks, table};
use syn::{
    Expr, ExprCall, ExprTuple, Item, ItemMod, Macro, Token,
    parse::ParseStream,
    punctuated::Punctuated,
    visit::{self, Visit},
};

use crate::sources::{parse_sources, string_literal};

const TYPES: [&str; 3] = ["counter", "gauge", "histogram"];

#[test]
fn the_page_has_every_metric() {
    let mut crates: BTreeMap<String, Vec<[String; 3]>> = BTreeMap::new();
    for file in parse_sources(&TYPES) {
        let metrics = FileMetrics::new(&file.syntax);
        let problems = metrics.problems();
        assert!(problems.is_empty(), "{}: {}", file.module.join("::"), problems.join("; "));
        for (name, Description { kind, text }) in metrics.descriptions {
            crates.entry(file.module[0].clone()).or_default().push([format!("`{name}`"), kind, text]);
        }
    }

    let blocks = crates.into_iter().map(|(name, mut rows)| {
        rows.sort();
        (name, table(["metric", "type", "meaning and labels"], rows))
    });
    assert_blocks("metrics.md", blocks.collect());
}

#[test]
fn a_metric_or_label_without_a_description_is_found() {
    let source = r#"
        const CALLS: &str = "onrush_calls_total";
        const QUEUED: &str = "onrush_queued";
        fn record() {
            describe_counter!(CALLS, "calls, by `code`");
            counter!(CALLS, "code" => "ok", "zone" => zone).increment(1);
            metrics::gauge!("other").set(1);
        }
    "#;
    let expected = [
        "onrush_queued has no description",
        "other has no description",
        "the description of onrush_calls_total lacks the label `zone`",
    ];
    assert_eq!(FileMetrics::new(&syn::parse_file(source).unwrap()).problems(), expected);
}

struct Description {
    kind: String,
    text: String,
}

/// The metrics of one source file.
#[derive(Default)]
struct FileMetrics {
    constants: BTreeMap<String, String>,
    descriptions: BTreeMap<String, Description>,
    /// The labels of each metric that the file names or records.
    labels: BTreeMap<String, BTreeSet<String>>,
}

impl FileMetrics {
    fn new(file: &syn::File) -> Self {
        let mut metrics = Self::default();
        for item in &file.items {
            if let Item::Const(constant) = item
                && let Some(value) = string_literal(&constant.expr)
            {
                // Covers metrics that are recorded through a variable, or in another file.
                if value.starts_with("onrush_") && !value.contains("::") {
                    metrics.labels.entry(value.clone()).or_default();
                }
                metrics.constants.insert(constant.ident.to_string(), value);
            }
        }
        metrics.visit_file(file);
        metrics
    }

    fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        for (name, labels) in &self.labels {
            let Some(description) = self.descriptions.get(name) else {
                problems.push(format!("{name} has no description"));
                continue;
            };
            let missing = labels.iter().filter(|label| !description.text.contains(&format!("`{label}`")));
            problems.extend(missing.map(|label| format!("the description of {name} lacks the label `{label}`")));
        }
        problems.sort();
        problems
    }

    /// The value of a string literal or of a constant.
    fn resolve(&self, expression: &Expr) -> Option<String> {
        match expression {
            Expr::Path(name) => self.constants.get(&name.path.get_ident()?.to_string()).cloned(),
            _ => string_literal(expression),
        }
    }

    /// Adds a metric that is rendered without the recorder, if `arguments` describe one.
    fn add_rendered(&mut self, arguments: &Punctuated<Expr, Token![,]>) {
        let strings: Vec<_> = arguments.iter().filter_map(|argument| self.resolve(argument)).collect();
        if let Ok([name, kind, text]) = <[String; 3]>::try_from(strings)
            && TYPES.contains(&kind.as_str())
        {
            self.descriptions.insert(name, Description { kind, text });
        }
    }
}

impl<'ast> Visit<'ast> for FileMetrics {
    fn visit_macro(&mut self, call: &'ast Macro) {
        let macro_name = call.path.segments.last().unwrap().ident.to_string();
        let kind = macro_name.trim_start_matches("describe_");
        if !TYPES.contains(&kind) {
            return;
        }

        let arguments = call.parse_body_with(parse_arguments).unwrap();
        let name = self.resolve(&arguments[0]);
        if macro_name.starts_with("describe_") {
            let name = name.expect("the name of a described metric is a literal or a constant of the same file");
            let text = self.resolve(arguments.last().unwrap()).expect("a description is a literal or a constant");
            self.descriptions.insert(name, Description { kind: kind.to_owned(), text });
        } else if let Some(name) = name {
            let labels: Vec<_> = arguments[1..].iter().filter_map(|label| self.resolve(label)).collect();
            self.labels.entry(name).or_default().extend(labels);
        }
    }

    fn visit_expr_call(&mut self, call: &'ast ExprCall) {
        self.add_rendered(&call.args);
        visit::visit_expr_call(self, call);
    }

    fn visit_expr_tuple(&mut self, tuple: &'ast ExprTuple) {
        self.add_rendered(&tuple.elems);
        visit::visit_expr_tuple(self, tuple);
    }

    fn visit_item_mod(&mut self, module: &'ast ItemMod) {
        if module.ident != "tests" {
            visit::visit_item_mod(self, module);
        }
    }
}

/// The arguments of a macro of `metrics`. Of `label => value`, only the label is kept.
fn parse_arguments(input: ParseStream<'_>) -> syn::Result<Vec<Expr>> {
    let mut arguments = Vec::new();
    while !input.is_empty() {
        arguments.push(input.parse()?);
        if input.parse::<Option<Token![=>]>>()?.is_some() {
            input.parse::<Expr>()?;
        }
        input.parse::<Option<Token![,]>>()?;
    }
    Ok(arguments)
}
