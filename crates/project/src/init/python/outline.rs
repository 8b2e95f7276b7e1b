//! What `init` knows of a file in Python: its imports, assignments, functions and calls. Comments and the content of
//! strings are never taken for code. Of a file with a syntax error, the parser keeps the other statements.

use std::collections::BTreeSet;

use tree_sitter::{Node, Parser};

use super::expression::{Call, Expression, Scope, Syntax};

/// Each list is in the order of the source.
#[derive(Default)]
pub(super) struct Outline {
    pub(super) imports: Vec<Import>,
    assignments: Vec<Assignment>,
    functions: Vec<Function>,
    /// Also those within other expressions.
    pub(super) calls: Vec<Call>,
    pub(super) identifiers: BTreeSet<String>,
    pub(super) strings: Vec<String>,
    /// Whether it has `if __name__ == "__main__":`.
    pub(super) has_main_guard: bool,
}

/// `from module import member as alias`, or `import module as alias`.
pub(super) struct Import {
    /// A relative one starts with a dot.
    pub(super) module: String,
    pub(super) member: Option<String>,
    /// The name that the file uses.
    pub(super) alias: String,
    pub(super) scope: Scope,
}

pub(super) struct Assignment {
    /// Such as `app` or `self.app`. Of a tuple, only the first name.
    pub(super) target: String,
    pub(super) value: Expression,
    pub(super) scope: Scope,
}

pub(super) struct Function {
    pub(super) name: String,
    /// Without `*args` and `**kwargs`.
    pub(super) parameters: Vec<String>,
    pub(super) needs_arguments: bool,
    pub(super) decorators: Vec<Expression>,
    pub(super) results: Vec<Expression>,
    /// Where it is defined.
    pub(super) scope: Scope,
    /// That of its statements.
    pub(super) body: Scope,
}

impl Outline {
    pub(super) fn parse(source: &str) -> Self {
        let mut parser = Parser::new();
        parser.set_language(&tree_sitter_python::LANGUAGE.into()).expect("the grammar is built for this parser");
        let tree = parser.parse(source, None).expect("the parser has a language and no time limit");

        let mut outline = Self::default();
        let mut decorators = Vec::new();
        // Not recursive, because a file may nest deeply.
        let mut pending = vec![Syntax { node: tree.root_node(), source, scope: Scope::Module }];
        while let Some(syntax) = pending.pop() {
            let inner = outline.add(syntax, &mut decorators);
            for mut child in syntax.children().into_iter().rev() {
                if let Some((_, scope)) = inner.filter(|(block, _)| *block == child.node) {
                    child.scope = scope;
                }
                pending.push(child);
            }
        }
        outline
    }

    /// Returns the node's block if that has another scope. `decorators` are those of the next definition.
    fn add<'a>(&mut self, syntax: Syntax<'a>, decorators: &mut Vec<Expression>) -> Option<(Node<'a>, Scope)> {
        match syntax.node.kind() {
            "identifier" => self.identifiers.extend([syntax.text().to_owned()]),
            "string" => self.strings.extend(syntax.read_string()),
            "call" => self.calls.extend(syntax.read_call()),
            "decorator" => decorators.push(syntax.children().first()?.read_expression()),
            "import_statement" | "import_from_statement" => self.imports.extend(read_imports(syntax)),
            "assignment" | "augmented_assignment" => self.assignments.extend(read_assignment(syntax)),
            "return_statement" => {
                let Scope::Function(index) = syntax.scope else { return None };
                self.functions[index].results.push(syntax.children().first()?.read_expression());
            }
            "function_definition" => {
                let body = Scope::Function(self.functions.len());
                self.functions.push(read_function(syntax, std::mem::take(decorators), body)?);
                return Some((syntax.field("body")?.node, body));
            }
            "class_definition" => {
                decorators.clear();
                return Some((syntax.field("body")?.node, Scope::Class));
            }
            "if_statement" if syntax.scope == Scope::Module && is_main_guard(syntax.field("condition")?) => {
                self.has_main_guard = true;
                return Some((syntax.field("consequence")?.node, Scope::Script));
            }
            _ => {}
        }
        None
    }

    /// The assignments of all scopes.
    pub(super) fn assignments(&self) -> impl Iterator<Item = &Assignment> {
        self.assignments.iter()
    }

    /// The variables that other modules can import.
    pub(super) fn variables(&self) -> impl Iterator<Item = &Assignment> {
        self.assignments().filter(|it| it.scope == Scope::Module && !it.target.contains('.'))
    }

    /// The functions that other modules can import.
    pub(super) fn functions(&self) -> impl Iterator<Item = &Function> {
        self.functions.iter().filter(|function| function.scope == Scope::Module)
    }

    pub(super) fn methods(&self) -> impl Iterator<Item = &Function> {
        self.functions.iter().filter(|function| function.scope == Scope::Class)
    }

    /// Whether this is an identifier or a whole string.
    pub(super) fn mentions(&self, word: &str) -> bool {
        self.identifiers.contains(word) || self.strings.iter().any(|string| string == word)
    }

    /// Whether a call is of a function whose full name ends like this. After `from falcon import App`, `App()` is a
    /// call of `falcon.App`.
    pub(super) fn is_call_of(&self, call: &Call, name: &str) -> bool {
        let (first, rest) = call.function.split_at(call.function.find('.').unwrap_or(call.function.len()));
        let full_name = match self.imports.iter().find(|import| import.alias == first) {
            Some(Import { module, member: Some(member), .. }) => format!(".{module}.{member}{rest}"),
            Some(Import { module, member: None, .. }) => format!(".{module}{rest}"),
            None => format!(".{}", call.function),
        };
        full_name.strip_suffix(name).is_some_and(|start| start.ends_with('.'))
    }

    pub(super) fn find_calls(&self, name: &str) -> Vec<&Call> {
        self.calls.iter().filter(|call| self.is_call_of(call, name)).collect()
    }
}

fn read_imports(statement: Syntax<'_>) -> Vec<Import> {
    let origin = statement.field("module_name");
    let mut imports = Vec::new();
    for item in statement.children().into_iter().skip(usize::from(origin.is_some())) {
        let name = item.field("name").unwrap_or(item).text().to_owned();
        let alias = item.field("alias").map_or_else(|| name.clone(), |alias| alias.text().to_owned());
        let (module, member) = match origin {
            Some(origin) => (origin.text().to_owned(), Some(name)),
            None => (name, None),
        };
        imports.push(Import { module, member, alias, scope: statement.scope });
    }
    imports
}

/// None for a declaration without a value, and for a target such as `items[0]`.
fn read_assignment(assignment: Syntax<'_>) -> Option<Assignment> {
    let mut target = assignment.field("left")?;
    if matches!(target.node.kind(), "pattern_list" | "tuple_pattern") {
        target = *target.children().first()?;
    }
    let Expression::Name(target) = target.read_expression() else { return None };
    let value = if assignment.node.kind() == "assignment" { assignment.field("right")? } else { assignment };
    Some(Assignment { target, value: value.read_expression(), scope: assignment.scope })
}

fn read_function(definition: Syntax<'_>, decorators: Vec<Expression>, body: Scope) -> Option<Function> {
    let mut parameters = Vec::new();
    let mut needs_arguments = false;
    for parameter in definition.field("parameters")?.children() {
        let name = parameter.children().first().copied().filter(|_| parameter.node.kind().ends_with("parameter"));
        let name = name.unwrap_or(parameter);
        if name.node.kind() == "identifier" {
            parameters.push(name.text().to_owned());
            needs_arguments |= parameter.field("value").is_none();
        }
    }
    let name = definition.field("name")?.text().to_owned();
    Some(Function { name, parameters, needs_arguments, decorators, results: Vec::new(), scope: definition.scope, body })
}

fn is_main_guard(mut condition: Syntax<'_>) -> bool {
    if let ("parenthesized_expression", [inner]) = (condition.node.kind(), &condition.children()[..]) {
        condition = *inner;
    }
    let expression = condition.read_expression();
    condition.field("operators").is_some_and(|operator| matches!(operator.text(), "==" | "in"))
        && expression.has_name("__name__")
        && expression.strings().contains(&"__main__")
}
