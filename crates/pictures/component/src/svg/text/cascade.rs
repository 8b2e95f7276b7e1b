//! Finds the declarations that apply to an element: its attributes, the rules that match it, and its `style`.

use std::collections::BTreeSet;

use resvg::usvg::roxmltree::{Document, NS_XML_URI, Node};
use simplecss::{AttributeOperator, PseudoClass, Rule};
use svgtypes::FontShorthand;

use super::css;

/// What the shorthand `font` resets without being able to set it.
const RESET_BY_FONT: [&str; 7] = [
    "font-kerning",
    "font-feature-settings",
    "font-variation-settings",
    "font-variant-caps",
    "font-variant-ligatures",
    "font-variant-numeric",
    "font-variant-east-asian",
];

pub struct Cascade<'a>(Vec<Rule<'a>>);

/// Names and values. A later one wins.
pub struct Declarations<'a> {
    all: Vec<(&'a str, &'a str)>,
    /// How many of the first are attributes.
    attributes: usize,
}

pub fn find_sheets(document: &Document<'_>) -> Vec<String> {
    let is_css = |kind: &str| kind.is_empty() || kind.eq_ignore_ascii_case("text/css");
    let sheets =
        document.descendants().filter(|it| it.has_tag_name("style") && it.attribute("type").is_none_or(is_css));
    sheets.map(|sheet| sheet.children().filter(Node::is_text).filter_map(|part| part.text()).collect()).collect()
}

/// The families that `@font-face` rules define, in lower case.
pub fn find_font_faces(sheets: &[String]) -> BTreeSet<String> {
    let rules = sheets.iter().flat_map(|sheet| sheet.split("@font-face").skip(1));
    let values = rules.filter_map(|rule| rule.split('}').next()?.split_once("font-family")?.1.split(';').next());
    values
        .map(|value| value.trim_matches(|it: char| it.is_whitespace() || ":'\"".contains(it)).to_lowercase())
        .collect()
}

impl<'a> Cascade<'a> {
    pub fn new(sheets: &'a [String]) -> Self {
        Self(css::rules(sheets))
    }

    pub fn declarations(&self, node: Node<'a, 'a>) -> Declarations<'a> {
        let in_namespace = |namespace| node.attributes().filter(move |it| it.namespace() == namespace);
        let attributes = in_namespace(None).chain(in_namespace(Some(NS_XML_URI)));
        let all: Vec<_> = attributes.map(|it| (it.name(), it.value())).collect();
        let mut found = Declarations { attributes: all.len(), all };

        let rules = self.0.iter().filter(|rule| rule.selector.matches(&Element(node)));
        let own = css::declarations(node.attribute("style").unwrap_or_default());
        let mut stated: Vec<_> = rules.flat_map(|rule| rule.declarations.iter().copied()).chain(own).collect();
        stated.sort_by_key(|declaration| declaration.important);
        for declaration in stated {
            match declaration.name {
                "font" => found.add_font(declaration.value),
                name => found.all.push((name, declaration.value)),
            }
        }
        found
    }
}

impl<'a> Declarations<'a> {
    /// `None` also if the value is that of the parent.
    pub fn get(&self, name: &str) -> Option<&'a str> {
        let (_, value) = self.all.iter().rfind(|(found, _)| *found == name)?;
        Some(value.trim()).filter(|value| !matches!(*value, "inherit" | "unset"))
    }

    pub fn all(&self) -> &[(&'a str, &'a str)] {
        &self.all
    }

    pub fn of_css(&self) -> &[(&'a str, &'a str)] {
        &self.all[self.attributes..]
    }

    fn add_font(&mut self, value: &'a str) {
        let Ok(font) = FontShorthand::from_str(value) else {
            self.all.push(("font", value));
            return;
        };
        let line_height = value.split_once('/').and_then(|(_, rest)| rest.split_whitespace().next());
        let optional = [
            ("font-style", font.font_style),
            ("font-variant", font.font_variant),
            ("font-weight", font.font_weight),
            ("font-stretch", font.font_stretch),
            ("line-height", line_height),
        ];
        self.all.extend(RESET_BY_FONT.map(|name| (name, "normal")));
        self.all.extend(optional.map(|(name, value)| (name, value.unwrap_or("normal"))));
        self.all.extend([("font-size", font.font_size), ("font-family", font.font_family)]);
    }
}

struct Element<'a>(Node<'a, 'a>);

impl simplecss::Element for Element<'_> {
    fn parent_element(&self) -> Option<Self> {
        self.0.parent_element().map(Self)
    }

    fn prev_sibling_element(&self) -> Option<Self> {
        self.0.prev_sibling_element().map(Self)
    }

    fn has_local_name(&self, name: &str) -> bool {
        self.0.tag_name().name() == name
    }

    fn attribute_matches(&self, name: &str, operator: AttributeOperator<'_>) -> bool {
        self.0.attribute(name).is_some_and(|value| operator.matches(value))
    }

    fn pseudo_class_matches(&self, class: PseudoClass<'_>) -> bool {
        match class {
            PseudoClass::FirstChild => self.0.prev_sibling_element().is_none(),
            PseudoClass::Lang(wanted) => {
                let own = |node: Node<'_, '_>| node.attributes().any(|it| it.name() == "lang");
                let holder = self.0.ancestors().find(|node| own(*node));
                let language = holder.and_then(|it| it.attribute((NS_XML_URI, "lang")).or(it.attribute("lang")));
                language.is_some_and(|it| AttributeOperator::StartsWith(wanted).matches(it))
            }
            _ => false,
        }
    }
}
