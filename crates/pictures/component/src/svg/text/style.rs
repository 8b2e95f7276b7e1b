//! The inherited properties that decide how text is set. Those of its paint are left to the renderer.

use std::collections::BTreeMap;

use parley::{FontFeature, FontStyle, FontWeight, FontWidth, LineHeight};
use resvg::usvg::roxmltree::Node;
use svgtypes::{Length, LengthUnit, ViewBox};

use super::{cascade::Declarations, values::Variables};
use crate::error::{Error, Result};

/// That of browsers.
pub const DEFAULT_FONT_SIZE: f32 = 16.0;

/// Longer values are refused, since they are read again for each span.
const MAX_VALUE_BYTES: usize = 2_000;

/// Properties that are kept as they are written. `lang` and `space` are attributes.
const KEPT: &str = "direction dominant-baseline fill font-family font-feature-settings font-kerning \
    font-optical-sizing font-stretch font-style font-variant font-variant-caps font-variant-east-asian \
    font-variant-ligatures font-variant-numeric font-variation-settings font-weight lang letter-spacing line-height \
    space stroke-dasharray text-anchor text-rendering text-transform white-space word-break word-spacing";

/// Properties that browsers apply to SVG, with the only values that are drawn here.
const RESTRICTED: [(&str, &str); 9] = [
    ("font", ""),
    ("font-palette", "normal"),
    ("font-size-adjust", "none"),
    ("font-variant-emoji", "normal"),
    ("font-variant-position", "normal"),
    ("text-decoration-style", "solid"),
    ("text-orientation", "mixed"),
    ("text-shadow", "none"),
    ("writing-mode", "horizontal-tb lr lr-tb rl rl-tb tb tb-rl vertical-rl vertical-lr"),
];

/// The keywords of `font-variant` and its parts, as OpenType features.
const VARIANTS: [(&str, &str); 19] = [
    ("normal", ""),
    ("none", "'liga' 0, 'clig' 0, 'calt' 0"),
    ("small-caps", "'smcp'"),
    ("all-small-caps", "'smcp', 'c2sc'"),
    ("common-ligatures", "'liga', 'clig'"),
    ("no-common-ligatures", "'liga' 0, 'clig' 0"),
    ("discretionary-ligatures", "'dlig'"),
    ("contextual", "'calt'"),
    ("no-contextual", "'calt' 0"),
    ("lining-nums", "'lnum'"),
    ("oldstyle-nums", "'onum'"),
    ("proportional-nums", "'pnum'"),
    ("tabular-nums", "'tnum'"),
    ("diagonal-fractions", "'frac'"),
    ("ordinal", "'ordn'"),
    ("slashed-zero", "'zero'"),
    ("full-width", "'fwid'"),
    ("proportional-width", "'pwid'"),
    ("traditional", "'trad'"),
];

pub const DECORATIONS: [&str; 3] = ["underline", "overline", "line-through"];

#[derive(Clone)]
pub struct Style<'a> {
    values: BTreeMap<&'a str, &'a str>,
    /// The values that cannot be drawn. They matter only if they reach text.
    refused: BTreeMap<&'a str, &'a str>,
    pub variables: Variables<'a>,
    pub size: f32,
    root_size: f32,
    pub weight: f32,
    pub letter_spacing: f32,
    pub word_spacing: f32,
    pub line_height: LineHeight,
    /// Which of [`DECORATIONS`] it has.
    pub decorations: [bool; 3],
    /// What percentages of a width and a height refer to.
    pub viewport: [f32; 2],
    /// Whether it is a part of a `<clipPath>`.
    pub clips: bool,
}

impl Default for Style<'_> {
    fn default() -> Self {
        Self {
            values: BTreeMap::new(),
            refused: BTreeMap::new(),
            variables: Variables::default(),
            size: DEFAULT_FONT_SIZE,
            root_size: DEFAULT_FONT_SIZE,
            weight: 400.0,
            letter_spacing: 0.0,
            word_spacing: 0.0,
            line_height: LineHeight::MetricsRelative(1.0),
            decorations: [false; 3],
            viewport: [100.0; 2],
            clips: false,
        }
    }
}

impl<'a> Style<'a> {
    pub fn with_language(language: Option<&'a str>) -> Self {
        Self { values: language.map(|language| ("lang", language)).into_iter().collect(), ..Self::default() }
    }

    pub fn of_child(&self, node: Node<'a, 'a>, declarations: &Declarations<'a>) -> Self {
        let mut style = Self { variables: declarations.variables.clone(), ..self.clone() };
        // Other lengths depend on the size.
        let names = KEPT.split_whitespace().chain(RESTRICTED.map(|(name, _)| name));
        for name in ["font-size"].into_iter().chain(names) {
            if let Some(value) = declarations.get(name) {
                style.refused.remove(name);
                if style.apply(name, if value == "initial" { "normal" } else { value }, self).is_none() {
                    style.refused.insert(name, value);
                }
            }
        }
        for lines in ["text-decoration", "text-decoration-line"].into_iter().filter_map(|it| declarations.get(it)) {
            for word in lines.split_whitespace().filter(|word| !matches!(*word, "none" | "solid" | "initial")) {
                match DECORATIONS.iter().position(|line| *line == word) {
                    Some(line) => style.decorations[line] = true,
                    None => drop(style.refused.insert("text-decoration", lines)),
                }
            }
        }
        if node.parent_element().is_none() {
            style.root_size = style.size;
        }
        if node.has_tag_name("svg") || node.has_tag_name("symbol") {
            style.viewport = style.find_viewport(node);
        }
        style.clips |= node.has_tag_name("clipPath");
        style
    }

    /// `None` if the value is not supported. An invalid one is ignored, as CSS demands.
    fn apply(&mut self, name: &'a str, value: &'a str, parent: &Self) -> Option<()> {
        let is_allowed = |(_, allowed): &(&str, &str)| allowed.split(' ').chain(["normal"]).any(|it| it == value);
        let is_paint = matches!(name, "fill" | "stroke-dasharray");
        let is_function =
            !is_paint && (value.contains("var(") || (value.contains('(') && !value.contains(['"', '\''])));
        if is_function || value.len() > MAX_VALUE_BYTES || !RESTRICTED.iter().filter(|it| it.0 == name).all(is_allowed)
        {
            return None;
        }
        let is_length = value.starts_with(|first: char| first.is_ascii_digit() || matches!(first, '.' | '-' | '+'));
        match (name, value) {
            ("font-size", _) if is_length => self.size = parent.length(value, parent.size)?.max(0.0),
            ("font-size", _) => self.size = named_size(value, parent.size),
            ("font-weight", _) => self.weight = weight(value, parent.weight),
            ("letter-spacing", "normal") => self.letter_spacing = 0.0,
            ("letter-spacing", _) if is_length => self.letter_spacing = self.length(value, self.size)?,
            ("word-spacing", "normal") => self.word_spacing = 0.0,
            ("word-spacing", _) if is_length => self.word_spacing = self.length(value, self.size)?,
            ("line-height", "normal") => self.line_height = LineHeight::MetricsRelative(1.0),
            ("line-height", _) if is_length => {
                let height = self.length(value, self.size)?;
                let is_factor = value.parse::<f32>().is_ok();
                self.line_height = if is_factor { LineHeight::FontSizeRelative } else { LineHeight::Absolute }(height);
            }
            _ if name.starts_with("font-variant") && value.split_whitespace().any(|it| variant(it).is_none()) => {
                return None;
            }
            _ => drop(self.values.insert(name, value)),
        }
        Some(())
    }

    fn find_viewport(&self, node: Node<'_, '_>) -> [f32; 2] {
        if let Some(view) = node.attribute("viewBox").and_then(|text| text.parse::<ViewBox>().ok()) {
            return [view.w as f32, view.h as f32];
        }
        let side = |name, whole| node.attribute(name).and_then(|text| self.length(text, whole)).unwrap_or(whole);
        [side("width", self.viewport[0]), side("height", self.viewport[1])]
    }

    /// Refuses a style that cannot be drawn.
    pub fn check(&self) -> Result<()> {
        let matters = |name: &str| name != "text-orientation" || self.is_vertical();
        self.refused
            .iter()
            .find(|(name, _)| matters(name))
            .map_or(Ok(()), |(name, value)| Err(Error::unsupported_value(name, value)))
    }

    /// Empty if no element sets it.
    pub fn get(&self, name: &str) -> &'a str {
        self.values.get(name).copied().unwrap_or_default()
    }

    /// In user units. Percentages refer to `whole`.
    pub fn length(&self, text: &str, whole: f32) -> Option<f32> {
        let (text, unit) = text.trim().strip_suffix("rem").map_or((text.trim(), 1.0), |it| (it, self.root_size));
        let Length { number, unit: name } = text.parse().ok()?;
        let factor = match name {
            LengthUnit::None | LengthUnit::Px => unit,
            LengthUnit::Em => self.size,
            LengthUnit::Ex => self.size / 2.0,
            LengthUnit::In => 96.0,
            LengthUnit::Cm => 96.0 / 2.54,
            LengthUnit::Mm => 96.0 / 25.4,
            LengthUnit::Pt => 96.0 / 72.0,
            LengthUnit::Pc => 16.0,
            LengthUnit::Percent => whole / 100.0,
        };
        Some(number as f32 * factor).filter(|length| length.abs() < 1e9)
    }

    pub fn is_rtl(&self) -> bool {
        self.get("direction") == "rtl"
    }

    pub fn is_vertical(&self) -> bool {
        matches!(self.get("writing-mode"), "tb" | "tb-rl" | "vertical-rl" | "vertical-lr")
    }

    pub fn slant(&self) -> FontStyle {
        FontStyle::parse_css(self.get("font-style")).unwrap_or_default()
    }

    pub fn width(&self) -> FontWidth {
        FontWidth::parse_css(self.get("font-stretch")).unwrap_or_default()
    }

    pub fn features(&self) -> Vec<FontFeature> {
        let variants = self.values.iter().filter(|(name, _)| name.starts_with("font-variant"));
        let variants = variants.flat_map(|(_, value)| value.split_whitespace()).filter_map(variant);
        let kerning = (self.get("font-kerning") == "none").then_some("'kern' 0");
        let lists = variants.chain(kerning).map(|list| list as &str).chain([self.get("font-feature-settings")]);
        lists.flat_map(|list| FontFeature::parse_css_list(list).map_while(Result::ok)).collect()
    }
}

fn variant(keyword: &str) -> Option<&'static str> {
    VARIANTS.iter().find(|(name, _)| *name == keyword).map(|(_, features)| *features)
}

fn named_size(name: &str, parent: f32) -> f32 {
    match name {
        "xx-small" => 9.0,
        "x-small" => 10.0,
        "small" => 13.0,
        "medium" | "normal" => DEFAULT_FONT_SIZE,
        "large" => 18.0,
        "x-large" => 24.0,
        "xx-large" => 32.0,
        "xxx-large" => 48.0,
        "smaller" => parent / 1.2,
        "larger" => parent * 1.2,
        _ => parent,
    }
}

fn weight(value: &str, parent: f32) -> f32 {
    match (value, parent) {
        ("bolder", ..350.0) | ("lighter", 550.0..750.0) => 400.0,
        ("bolder", ..550.0) | ("lighter", 750.0..) => 700.0,
        ("bolder", _) => parent.max(900.0),
        ("lighter", _) => parent.min(100.0),
        _ => {
            FontWeight::parse_css(value).map(FontWeight::value).filter(|it| (1.0..=1e3).contains(it)).unwrap_or(parent)
        }
    }
}
