//! Finds the declarations that apply to an element: its attributes, the rules that match it, and its `style`.

use std::collections::BTreeSet;

use resvg::usvg::roxmltree::{Document, NS_XML_URI, Node};
use simplecss::{AttributeOperator, PseudoClass, Rule};
use svgtypes::FontShorthand;

use typed_arena::Arena;

use super::{
    css::{self, ROOT_ATTRIBUTE},
    values::{Values, Variables, find_geometry},
};
use crate::error::{Error, Result};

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

pub struct Cascade<'a> {
    rules: Vec<Rule<'a>>,
    values: Values<'a>,
}

/// Names and values. A later one wins.
pub struct Declarations<'a> {
    all: Vec<(&'a str, &'a str)>,
    /// How many of the first are attributes without a namespace.
    plain: usize,
    /// How many of the first are attributes.
    attributes: usize,
    /// With the inherited ones.
    pub variables: Variables<'a>,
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
    /// `texts` holds what is not in the document.
    pub fn new(sheets: &'a [String], texts: &'a Arena<String>) -> Result<Self> {
        Ok(Self { rules: css::rules(sheets, texts)?, values: Values::new(texts) })
    }

    pub fn declarations(&self, node: Node<'a, 'a>, inherited: &Variables<'a>) -> Result<Declarations<'a>> {
        let rules = self.rules.iter().filter(|rule| rule.selector.matches(&Element(node)));
        let own = css::declarations(node.attribute("style").unwrap_or_default());
        let mut stated: Vec<_> = rules.flat_map(|rule| rule.declarations.iter().copied()).chain(own).collect();
        stated.sort_by_key(|declaration| declaration.important);
        let variables = self.values.define(inherited, &stated)?;

        let mut found = Declarations { all: Vec::new(), plain: 0, attributes: 0, variables };
        for attribute in node.attributes().filter(|it| it.namespace().is_none()) {
            let value = self.values.of_attribute(attribute.name(), attribute.value(), &found.variables)?;
            found.all.extend(value.map(|value| (attribute.name(), value)));
        }
        let mut of_css = Vec::new();
        for declaration in stated.iter().filter(|declaration| !declaration.name.starts_with("--")) {
            let Some((name, value)) = self.values.of_css(node, declaration, &found.variables)? else { continue };
            match find_geometry(node, name, value) {
                // The renderer reads these only as attributes.
                Some(value) => {
                    found.all.retain(|(known, _)| *known != name);
                    found.all.push((name, value));
                }
                None => of_css.push((name, value)),
            }
        }
        found.plain = found.all.len();
        let of_xml = node.attributes().filter(|it| it.namespace() == Some(NS_XML_URI));
        found.all.extend(of_xml.map(|it| (it.name(), it.value())));
        found.attributes = found.all.len();
        for (name, value) in of_css {
            if name == "font" { found.add_font(value) } else { found.all.push((name, value)) }
        }

        match found.get("transform-box").filter(|it| *it != "view-box" && found.get("transform").is_some()) {
            Some(reference) => Err(Error::unsupported_css(&format!("transform-box: {reference}"))),
            None => Ok(found),
        }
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

    pub fn attributes(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.all[..self.plain].iter().copied()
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
        let is_root = name == ROOT_ATTRIBUTE && self.0.parent_element().is_none();
        is_root || self.0.attribute(name).is_some_and(|value| operator.matches(value))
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
