//! Expressions in Python, as far as they are names, strings, lists and calls.

use tree_sitter::Node;

/// What is nested deeper is left out.
const MAX_DEPTH: usize = 8;

/// When a statement runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// When the module is imported, also within `if` or `try`.
    Module,
    /// Below `if __name__ == "__main__":`.
    Script,
    Class,
    /// With the function's number in its file.
    Function(usize),
}

#[derive(PartialEq, Eq)]
pub(super) enum Expression {
    /// Such as `app` or `app.server`.
    Name(String),
    /// A string without placeholders. Escapes are not decoded.
    Text(String),
    /// Also a tuple.
    List(Vec<Self>),
    Call(Call),
    /// With the expressions in it.
    Other(Vec<Self>),
}

#[derive(PartialEq, Eq)]
pub(super) struct Call {
    /// Such as `flask.Flask`. It starts with a dot for a method of an object without a name, as in `build().run()`.
    pub(super) function: String,
    /// That object.
    receiver: Option<Box<Expression>>,
    pub(super) arguments: Vec<Expression>,
    pub(super) keywords: Vec<(String, Expression)>,
    pub(super) scope: Scope,
}

impl Expression {
    /// Itself and all expressions in it.
    fn parts(&self) -> Vec<&Self> {
        let inner: Vec<&Self> = match self {
            Self::Name(_) | Self::Text(_) => Vec::new(),
            Self::List(items) | Self::Other(items) => items.iter().collect(),
            Self::Call(call) => {
                let keywords = call.keywords.iter().map(|(_, value)| value);
                call.receiver.as_deref().into_iter().chain(&call.arguments).chain(keywords).collect()
            }
        };
        [self].into_iter().chain(inner.into_iter().flat_map(Self::parts)).collect()
    }

    pub(super) fn calls(&self) -> Vec<&Call> {
        self.parts().into_iter().filter_map(Self::as_call).collect()
    }

    pub(super) fn strings(&self) -> Vec<&str> {
        self.parts().into_iter().filter_map(Self::as_text).collect()
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        self.parts().into_iter().any(|part| part.is_name(name))
    }

    pub(super) fn is_name(&self, name: &str) -> bool {
        matches!(self, Self::Name(own) if own == name)
    }

    pub(super) fn as_text(&self) -> Option<&str> {
        let Self::Text(text) = self else { return None };
        Some(text)
    }

    pub(super) fn as_call(&self) -> Option<&Call> {
        let Self::Call(call) = self else { return None };
        Some(call)
    }

    /// Empty unless it is a list.
    pub(super) fn items(&self) -> &[Self] {
        let Self::List(items) = self else { return &[] };
        items
    }
}

impl Call {
    /// The argument at a position, if it is a string.
    pub(super) fn text_at(&self, position: usize) -> Option<&str> {
        self.arguments.get(position)?.as_text()
    }

    /// Whether it has exactly so many arguments, and none with a keyword.
    pub(super) fn has_only(&self, count: usize) -> bool {
        self.arguments.len() == count && self.keywords.is_empty()
    }
}

/// A node of the parser's tree, with its place.
#[derive(Clone, Copy)]
pub(super) struct Syntax<'a> {
    pub(super) node: Node<'a>,
    pub(super) source: &'a str,
    pub(super) scope: Scope,
}

impl<'a> Syntax<'a> {
    pub(super) fn text(self) -> &'a str {
        self.source.get(self.node.byte_range()).unwrap_or_default()
    }

    pub(super) fn field(self, name: &str) -> Option<Self> {
        Some(Self { node: self.node.child_by_field_name(name)?, ..self })
    }

    /// Without punctuation, keywords and comments.
    pub(super) fn children(self) -> Vec<Self> {
        let mut cursor = self.node.walk();
        let nodes = self.node.named_children(&mut cursor);
        let code = nodes.filter(|node| !matches!(node.kind(), "comment" | "line_continuation"));
        code.map(|node| Self { node, ..self }).collect()
    }

    pub(super) fn read_expression(self) -> Expression {
        self.read_nested(0)
    }

    pub(super) fn read_call(self) -> Option<Call> {
        self.read_nested_call(0)
    }

    /// None if it has placeholders.
    pub(super) fn read_string(self) -> Option<String> {
        let parts = self.children();
        let content = parts.iter().filter(|part| part.node.kind() == "string_content").map(|part| part.text());
        parts.iter().all(|part| part.node.kind() != "interpolation").then(|| content.collect())
    }

    fn read_nested(self, depth: usize) -> Expression {
        if depth > MAX_DEPTH {
            return Expression::Other(Vec::new());
        }
        let read = |syntax: Self| syntax.read_nested(depth + 1);
        let read_children = || self.children().into_iter().map(read).collect::<Vec<_>>();
        let known = match self.node.kind() {
            "identifier" => Some(Expression::Name(self.text().to_owned())),
            "attribute" => {
                return match &read_children()[..] {
                    [Expression::Name(object), Expression::Name(name)] => Expression::Name(format!("{object}.{name}")),
                    _ => Expression::Other(self.field("object").map(read).into_iter().collect()),
                };
            }
            "string" => self.read_string().map(Expression::Text),
            "list" | "tuple" => Some(Expression::List(read_children())),
            "call" => self.read_nested_call(depth).map(Expression::Call),
            "parenthesized_expression" => read_children().pop(),
            // As in `app = application = Flask(__name__)`.
            "assignment" => self.field("right").map(read),
            _ => None,
        };
        known.unwrap_or_else(|| Expression::Other(read_children()))
    }

    fn read_nested_call(self, depth: usize) -> Option<Call> {
        let read = |syntax: Self| syntax.read_nested(depth + 1);
        let callee = self.field("function")?;
        let (function, receiver) = match read(callee) {
            Expression::Name(name) => (name, None),
            other => (format!(".{}", callee.field("attribute").map_or("", Self::text)), Some(Box::new(other))),
        };
        let mut call = Call { function, receiver, arguments: Vec::new(), keywords: Vec::new(), scope: self.scope };
        for argument in self.field("arguments")?.children() {
            if argument.node.kind() == "keyword_argument" {
                call.keywords.push((argument.field("name")?.text().to_owned(), read(argument.field("value")?)));
            } else {
                call.arguments.push(read(argument));
            }
        }
        Some(call)
    }
}
