//! Writes the values of current CSS in the forms that the renderer reads, or refuses them by name. The renderer itself
//! would paint them black, or skip them.

use std::{cell::Cell, collections::BTreeMap, rc::Rc};

use resvg::usvg::roxmltree::Node;
use simplecss::Declaration;
use svgtypes::{Angle, Transform};
use typed_arena::Arena;

use super::css::split;
use crate::{
    error::{Error, Result},
    geometry::to_srgb,
    svg::too_complex,
};

/// Custom properties, with the `var()` in them replaced.
pub type Variables<'a> = Rc<BTreeMap<&'a str, &'a str>>;

/// The work of all replacements in a document, in bytes. Variables that refer to each other grow exponentially.
const MAX_WORK: usize = 16 << 20;
const WORK_PER_REPLACEMENT: usize = 16;

/// A deeper reference is taken for a cycle.
const MAX_DEPTH: usize = 16;

const COLORS: &str = "background-color color fill flood-color lighting-color stop-color stroke";

/// The other properties that the renderer reads, beside those of text.
const PAINTED: &str = "clip-path clip-rule display fill-opacity fill-rule filter flood-opacity marker marker-end \
    marker-mid marker-start mask mix-blend-mode opacity paint-order stop-opacity stroke-dasharray stroke-dashoffset \
    stroke-linecap stroke-linejoin stroke-miterlimit stroke-opacity stroke-width transform transform-origin visibility";

/// Properties that browsers draw, and the renderer does not.
const UNSUPPORTED: &str = "mask-image -webkit-mask-image offset offset-path rotate scale translate";

/// Properties that never change a still picture.
const IDLE_PREFIXES: [&str; 7] =
    ["animation", "-webkit-animation", "transition", "cursor", "pointer-events", "user-select", "will-change"];

const COLOR_FUNCTIONS: &str = "color color-mix contrast-color hsl hsla hwb lab lch oklab oklch rgb rgba";
const MATH_FUNCTIONS: &str = "attr calc clamp env if max min round";
const SYSTEM_COLORS: &str = "accentcolor accentcolortext activetext buttonborder buttonface buttontext field \
    fieldtext graytext highlight highlighttext linktext mark marktext visitedtext";

pub struct Values<'a> {
    texts: &'a Arena<String>,
    work: Cell<usize>,
}

/// Whether a declaration may change a still picture.
pub fn affects_picture(name: &str) -> bool {
    !IDLE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

fn is_among(word: &str, list: &str) -> bool {
    list.split_whitespace().any(|listed| listed.eq_ignore_ascii_case(word))
}

/// The attribute that a declaration stands for, if it sets the geometry of this element.
pub fn find_geometry<'a>(node: Node<'_, '_>, name: &str, value: &'a str) -> Option<&'a str> {
    let names = match node.tag_name().name() {
        "rect" => "x y width height rx ry",
        "image" => "x y width height",
        "circle" | "ellipse" => "cx cy r rx ry",
        "path" if name == "d" => return Some(value.strip_prefix("path(")?.trim_matches(['"', '\'', ')', ' '])),
        _ => "",
    };
    is_among(name, names).then_some(value)
}

impl<'a> Values<'a> {
    pub fn new(texts: &'a Arena<String>) -> Self {
        Self { texts, work: Cell::new(0) }
    }

    /// The variables of an element with these declarations.
    pub fn define(&self, inherited: &Variables<'a>, declarations: &[Declaration<'a>]) -> Result<Variables<'a>> {
        let own: BTreeMap<_, _> =
            declarations.iter().filter(|it| it.name.starts_with("--")).map(|it| (it.name, it.value)).collect();
        if own.is_empty() {
            return Ok(Rc::clone(inherited));
        }
        self.count_work(inherited.len() * WORK_PER_REPLACEMENT)?;
        let mut variables = BTreeMap::clone(inherited);
        variables.extend(&own);
        for (name, value) in own {
            match self.substitute(value, &variables, 0)? {
                Some(value) => variables.insert(name, value),
                None => variables.remove(name),
            };
        }
        Ok(Rc::new(variables))
    }

    /// `None` if browsers ignore the attribute.
    pub fn of_attribute(&self, name: &str, value: &'a str, variables: &Variables<'a>) -> Result<Option<&'a str>> {
        let is_length = is_among(name, "cx cy height r rx ry width x y") && value.contains('(');
        let is_painted = name != "transform" && (is_among(name, COLORS) || is_among(name, PAINTED));
        if !(is_length || is_painted || name.starts_with("font-")) {
            return Ok(Some(value));
        }
        self.substitute(value, variables, 0)?.map_or(Ok(None), |value| self.convert(name, value))
    }

    /// A name and a value; `None` if browsers ignore the declaration.
    pub fn of_css(
        &self,
        node: Node<'_, '_>,
        &Declaration { name, value, .. }: &Declaration<'a>,
        variables: &Variables<'a>,
    ) -> Result<Option<(&'a str, &'a str)>> {
        let Some(value) = self.substitute(value, variables, 0)? else { return Ok(Some((name, "inherit"))) };
        let is_none = is_among(value, "none initial unset");
        let value = match name {
            "background" | "background-color" | "background-image" if is_none || node.parent_element().is_some() => {
                None
            }
            "background" | "background-image" => {
                let color = self.convert("background-color", value)?.filter(|color| to_srgb(color).is_some());
                return Ok(Some(("background-color", color.ok_or_else(|| refuse(name, value))?)));
            }
            "transform" if is_none => Some("scale(1)"),
            "transform" => Some(self.keep(convert_transform(value).ok_or_else(|| refuse(name, value))?)?),
            _ if is_among(name, UNSUPPORTED) && !is_none => return Err(refuse(name, value)),
            _ => self.convert(name, value)?,
        };
        Ok(value.map(|value| (name, value)))
    }

    fn convert(&self, name: &str, value: &'a str) -> Result<Option<&'a str>> {
        let is_color = is_among(name, COLORS);
        if !value.contains('(') {
            return if is_color { self.convert_keyword(name, value.trim()) } else { Ok(Some(value)) };
        }
        if !(is_color || is_among(name, PAINTED) || is_among(name, "cx cy height r rx ry width x y")) {
            return Ok(Some(value));
        }
        let only_refers = matches!(name, "clip-path" | "mask");
        let converted = replace_functions(value, &mut |function, arguments| match function {
            "url" => Ok(None),
            _ if only_refers || is_among(function, MATH_FUNCTIONS) => Err(refuse(name, value)),
            "light-dark" => Ok(self.convert("color", split(arguments, b",").0)?.map(str::to_owned)),
            _ if is_among(function, COLOR_FUNCTIONS) => {
                let color = to_srgb(&format!("{function}({arguments})")).ok_or_else(|| refuse(name, value))?;
                Ok(Some(format!("#{:08x}", u32::from_be_bytes(color))))
            }
            // Such as `drop-shadow`, which has a colour.
            _ => Ok(self.convert("filter", arguments)?.map(|arguments| format!("{function}({arguments})"))),
        })?;
        self.keep(converted).map(Some)
    }

    fn convert_keyword(&self, name: &str, value: &'a str) -> Result<Option<&'a str>> {
        Ok(Some(match value.to_ascii_lowercase().as_str() {
            "initial" if name == "stroke" => "none",
            "initial" | "canvastext" => "#000",
            "canvas" => "#fff",
            "inherit" | "unset" | "revert" => "inherit",
            "currentcolor" => "currentColor",
            "none" => "none",
            "context-fill" | "context-stroke" => value,
            _ if is_among(value, SYSTEM_COLORS) => return Err(refuse(name, value)),
            _ if value.parse::<svgtypes::Color>().is_ok() => value,
            _ => match to_srgb(value) {
                Some(color) => self.keep(format!("#{:08x}", u32::from_be_bytes(color)))?,
                None => return Ok(None),
            },
        }))
    }

    /// Replaces each `var()`. `None` if one has neither a value nor a fallback.
    fn substitute(
        &self,
        value: &'a str,
        variables: &BTreeMap<&'a str, &'a str>,
        depth: usize,
    ) -> Result<Option<&'a str>> {
        let Some((before, rest)) = value.split_once("var(") else { return Ok(Some(value)) };
        self.count_work(WORK_PER_REPLACEMENT)?;
        let (arguments, _, after) = split(rest, b")");
        let (name, comma, fallback) = split(arguments, b",");
        let mut replacement = None;
        for candidate in variables.get(name.trim()).copied().into_iter().chain(comma.map(|_| fallback.trim())) {
            if replacement.is_none() && depth < MAX_DEPTH {
                replacement = self.substitute(candidate, variables, depth + 1)?;
            }
        }
        let Some(replacement) = replacement else { return Ok(None) };
        let after = self.substitute(after, variables, depth + 1)?;
        after.map(|after| self.keep(format!("{before}{replacement}{after}"))).transpose()
    }

    fn keep(&self, text: String) -> Result<&'a str> {
        self.count_work(text.len())?;
        Ok(self.texts.alloc(text))
    }

    fn count_work(&self, bytes: usize) -> Result<()> {
        self.work.update(|work| work + bytes);
        if self.work.get() > MAX_WORK { Err(too_complex()) } else { Ok(()) }
    }
}

fn refuse(name: &str, value: &str) -> Error {
    Error::unsupported_css(&format!("{name}: {value}"))
}

/// Gets the name of a function in lower case, and its arguments. `None` keeps it.
type ReplaceFunction<'f, 'a> = dyn FnMut(&str, &'a str) -> Result<Option<String>> + 'f;

/// Replaces the outermost functions of a value.
fn replace_functions<'a>(mut rest: &'a str, replace: &mut ReplaceFunction<'_, 'a>) -> Result<String> {
    if rest.matches('(').count() > 4 * MAX_DEPTH {
        return Err(too_complex());
    }
    let mut replaced = String::new();
    while let Some((before, after)) = rest.split_once('(') {
        let start = before.trim_end_matches(|it: char| it.is_ascii_alphanumeric() || it == '-');
        let (function, (arguments, _, after)) = (&before[start.len()..], split(after, b")"));
        replaced += start;
        replaced += &replace(&function.to_ascii_lowercase(), arguments)?.unwrap_or(format!("{function}({arguments})"));
        rest = after;
    }
    Ok(replaced + rest)
}

/// The value of the attribute for that of the property, unless it has relative lengths or a third dimension.
fn convert_transform(value: &str) -> Option<String> {
    let convert = |function: &str, arguments: &str| {
        let is_angle = function.starts_with("rotate") || function.starts_with("skew");
        let read = |text: &str| match is_angle {
            true => text.parse::<Angle>().ok().map(|angle| angle.to_degrees()),
            false => text.trim_end_matches("px").parse::<f64>().ok(),
        };
        let numbers: Option<Vec<_>> = arguments.split([',', ' ']).filter(|it| !it.is_empty()).map(read).collect();
        Some(match (function, &numbers?[..]) {
            ("translatex", [x]) => format!("translate({x})"),
            ("translatey", [y]) => format!("translate(0 {y})"),
            ("translate3d", [x, y, _]) => format!("translate({x} {y})"),
            ("translatez", [_]) => "scale(1)".to_owned(),
            ("scalex", [x]) => format!("scale({x} 1)"),
            ("scaley", [y]) => format!("scale(1 {y})"),
            ("rotatez", [angle]) => format!("rotate({angle})"),
            ("skew" | "skewx", [angle]) => format!("skewX({angle})"),
            ("skewy", [angle]) => format!("skewY({angle})"),
            (_, numbers) => format!("{function}({})", numbers.iter().map(f64::to_string).collect::<Vec<_>>().join(" ")),
        })
    };
    let converted = replace_functions(value, &mut |function, arguments| Ok(convert(function, arguments))).ok()?;
    converted.parse::<Transform>().is_ok().then_some(converted)
}
