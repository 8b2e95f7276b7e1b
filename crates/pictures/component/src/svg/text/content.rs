//! Reads a `<text>` into its characters, each with its span and its position.

use std::ops::Range;

use icu_properties::{
    CodePointSetData,
    props::{BinaryProperty, Emoji, EmojiPresentation, ExtendedPictographic},
};
use icu_segmenter::GraphemeClusterSegmenter;
use resvg::usvg::roxmltree::Node;

use super::{
    MAX_DEPTH, Source,
    cascade::Declarations,
    curve::Curve,
    fonts::Metrics,
    is_svg_element,
    markup::{self, Tag},
    style::Style,
    too_complex, too_much_text,
};
use crate::error::{Error, Result};

/// parley counts styles in 16 bits, and a span has up to four.
const MAX_SPANS: usize = 10_000;

/// Of one `<text>`.
const MAX_CURVES: usize = 100;

/// Unicode's stream-safe format allows 30 marks on a letter. Further ones are dropped.
const MAX_CLUSTER_CHARACTERS: usize = 32;

const POSITIONS: [&str; 5] = ["x", "y", "dx", "dy", "rotate"];

pub struct Content<'a> {
    /// The first is the `<text>` itself.
    pub spans: Vec<Span<'a>>,
    pub characters: Vec<Character>,
    pub curves: Vec<Curve>,
    /// Inner ones come first.
    pub stretches: Vec<Stretch>,
    pub wrap: Option<Wrap>,
}

pub struct Span<'a> {
    pub parent: Option<usize>,
    pub style: Style<'a>,
    /// Those of its first font.
    pub metrics: Metrics,
    /// The declarations that the renderer needs.
    pub paint: String,
    /// `baseline-shift`, with that of its parents, upwards.
    pub shift: f32,
    /// The baseline that lies on its position.
    pub baseline: &'a str,
    pub unicode_bidi: &'a str,
    /// The index of its `<textPath>`.
    pub curve: Option<usize>,
}

#[derive(Clone, Copy)]
pub struct Character {
    pub value: char,
    pub span: usize,
    /// Whether a grapheme begins with it.
    pub is_start: bool,
    /// Whether its grapheme asks for a coloured glyph.
    pub is_emoji: bool,
    /// The values of [`POSITIONS`].
    pub position: [Option<f32>; 5],
}

/// `textLength`.
pub struct Stretch {
    pub characters: Range<usize>,
    pub length: f32,
    pub scales_glyphs: bool,
}

#[derive(Clone, Copy)]
pub struct Wrap {
    pub width: f32,
    pub max_lines: Option<usize>,
}

struct Reader<'r, 'a> {
    source: &'r Source<'a>,
    content: Content<'a>,
    max_characters: usize,
    /// Whether the last character is a space that is dropped at the end.
    ends_in_space: bool,
}

impl<'a> Content<'a> {
    pub fn read(source: &Source<'a>, tag: &Tag<'_, 'a>, style: Style<'a>, max_characters: usize) -> Result<Self> {
        let wrap = read_wrap(tag, &style)?;
        let content =
            Self { spans: Vec::new(), characters: Vec::new(), curves: Vec::new(), stretches: Vec::new(), wrap };
        let mut reader = Reader { source, content, max_characters, ends_in_space: false };
        if tag.node.descendants().any(|node| node.has_tag_name("tref") || has_ink(node)) {
            reader.read_span(tag.node, tag.declarations, style, None, 0)?;
        }
        if reader.ends_in_space {
            reader.content.characters.pop();
        }
        Ok(reader.content)
    }

    /// A span and those around it, from the outermost.
    pub fn ancestry(&self, span: usize) -> Vec<usize> {
        let mut spans: Vec<_> = std::iter::successors(Some(span), |span| self.spans[*span].parent).collect();
        spans.reverse();
        spans
    }
}

impl<'a> Reader<'_, 'a> {
    fn read_span(
        &mut self,
        node: Node<'a, 'a>,
        declarations: &Declarations<'a>,
        style: Style<'a>,
        parent: Option<usize>,
        depth: u32,
    ) -> Result<()> {
        let (span, start) = (self.content.spans.len(), self.content.characters.len());
        if depth > MAX_DEPTH || span >= MAX_SPANS || self.content.curves.len() > MAX_CURVES {
            return Err(too_complex());
        }
        if declarations.get("display") == Some("none") {
            return Ok(());
        }
        let mut curve = parent.and_then(|parent| self.content.spans[parent].curve);
        if node.has_tag_name("textPath") {
            let Some(found) = Curve::read(self.source, node, &style)? else { return Ok(()) };
            curve = Some(self.content.curves.len());
            self.content.curves.push(found);
        }
        self.add_span(declarations, style, parent, curve)?;

        let linked = self.source.follow(node).filter(|_| node.has_tag_name("tref"));
        for text in linked.iter().flat_map(Node::descendants).filter(Node::is_text) {
            self.add_text(text.text().unwrap_or_default(), span)?;
        }
        for child in node.children() {
            if child.is_text() {
                self.add_text(child.text().unwrap_or_default(), span)?;
            } else if is_svg_element(child) && matches!(child.tag_name().name(), "tspan" | "a" | "textPath" | "tref") {
                let declarations =
                    self.source.cascade.declarations(child, &self.content.spans[span].style.variables)?;
                let style = self.content.spans[span].style.of_child(child, &declarations);
                self.read_span(child, &declarations, style, Some(span), depth + 1)?;
            }
        }
        self.add_positions(node, span, start)
    }

    fn add_span(
        &mut self,
        declarations: &Declarations<'a>,
        style: Style<'a>,
        parent: Option<usize>,
        curve: Option<usize>,
    ) -> Result<()> {
        style.check()?;
        self.source.fonts.check(&style, &self.source.font_faces)?;
        let first_font = self.source.fonts.order(&style, false).first().map(|face| face.metrics());
        let metrics = first_font.ok_or_else(|| Error::missing_font("the SVG has text, but there is no font"))?;
        let own_shift = match declarations.get("baseline-shift").unwrap_or("baseline") {
            "baseline" => 0.0,
            "sub" => metrics.subscript * style.size,
            "super" => metrics.superscript * style.size,
            other => {
                style.length(other, style.size).ok_or_else(|| Error::unsupported_value("baseline-shift", other))?
            }
        };
        let alignment = declarations.get("alignment-baseline").filter(|it| !matches!(*it, "auto" | "baseline"));
        self.content.spans.push(Span {
            parent,
            metrics,
            paint: markup::paint_of(declarations),
            shift: parent.map_or(0.0, |parent| self.content.spans[parent].shift + own_shift),
            baseline: alignment.unwrap_or(style.get("dominant-baseline")),
            unicode_bidi: declarations.get("unicode-bidi").unwrap_or_default(),
            curve,
            style,
        });
        Ok(())
    }

    fn add_text(&mut self, text: &str, span: usize) -> Result<()> {
        let Content { spans, characters, wrap, .. } = &mut self.content;
        let style = &spans[span].style;
        let (keeps_spaces, keeps_breaks) = match style.get("white-space") {
            "pre" | "pre-wrap" | "break-spaces" => (true, wrap.is_some()),
            "pre-line" => (false, wrap.is_some()),
            "" => (style.get("space") == "preserve", false),
            _ => (false, false),
        };
        let follows_word = characters.last().is_some_and(|last| !last.value.is_whitespace());
        let text = transform_case(text, style, follows_word);
        let mut start = 0;
        for end in GraphemeClusterSegmenter::new().segment_str(&text).skip(1).filter(|_| style.size > 0.0) {
            let grapheme = match &text[std::mem::replace(&mut start, end)..end] {
                "\n" | "\r\n" if keeps_breaks => "\n",
                "\n" | "\r\n" | "\r" | "\t" | "\u{85}" | "\u{2028}" | "\u{2029}" => " ",
                other if other.starts_with(char::is_control) => continue,
                other => other,
            };
            let is_emoji = asks_for_color(grapheme);
            let is_missing = |it| self.source.fonts.lack(it);
            if (is_emoji || grapheme.contains(is::<ExtendedPictographic>)) && grapheme.contains(is_missing) {
                continue;
            }
            let collapses = grapheme == " " && !keeps_spaces;
            if collapses && characters.last().is_none_or(|last| matches!(last.value, ' ' | '\n')) {
                continue;
            }
            self.ends_in_space = collapses;
            for (index, value) in grapheme.chars().take(MAX_CLUSTER_CHARACTERS).enumerate() {
                characters.push(Character { value, span, is_start: index == 0, is_emoji, position: [None; 5] });
            }
            if characters.len() > self.max_characters {
                return Err(too_much_text());
            }
        }
        Ok(())
    }

    /// Those of inner spans are there already, and win.
    fn add_positions(&mut self, node: Node<'_, '_>, span: usize, start: usize) -> Result<()> {
        let Content { spans, characters, stretches, .. } = &mut self.content;
        let style = &spans[span].style;
        for (index, name) in POSITIONS.into_iter().enumerate().filter(|_| !node.has_tag_name("textPath")) {
            let list = node.attribute(name).unwrap_or_default();
            let mut items = list.split([',', ' ', '\t', '\n', '\r']).filter(|item| !item.is_empty());
            let read = |item| style.length(item, style.viewport[index % 2]);
            let mut values = items.clone().map_while(read);
            let mut last = None;
            for character in &mut characters[start..] {
                // The last angle applies to all further characters.
                last = values.next().or(last.filter(|_| name == "rotate"));
                let Some(value) = last else { break };
                character.position[index].get_or_insert(value);
            }
            if items.any(|item| item.contains(|it: char| it.is_ascii_digit() || it == '(') && read(item).is_none()) {
                return Err(Error::unsupported_value(name, list));
            }
        }
        let length = node.attribute("textLength").and_then(|text| style.length(text, style.viewport[0]));
        if let Some(length) = length.filter(|length| *length > 0.0) {
            let scales_glyphs = node.attribute("lengthAdjust") == Some("spacingAndGlyphs");
            stretches.push(Stretch { characters: start..characters.len(), length, scales_glyphs });
        }
        Ok(())
    }
}

fn read_wrap(tag: &Tag<'_, '_>, style: &Style<'_>) -> Result<Option<Wrap>> {
    let whole = style.viewport[usize::from(style.is_vertical())];
    let width = match tag.declarations.get("inline-size").filter(|value| *value != "auto") {
        Some(value) => style.length(value, whole).ok_or_else(|| Error::unsupported_value("inline-size", value))?,
        None => 0.0,
    };
    let read_lines = |value: &str| match value.trim().parse() {
        Ok(lines @ 1..) if width > 0.0 => Ok(lines),
        Ok(1..) => Err(Error::unsupported_text("data-max-lines without an inline-size")),
        _ => Err(Error::unsupported_value("data-max-lines", value)),
    };
    let max_lines = tag.node.attribute("data-max-lines").map(read_lines).transpose()?;
    if width > 0.0 && style.get("writing-mode") == "vertical-lr" {
        return Err(Error::unsupported_text("inline-size with writing-mode: vertical-lr"));
    }
    Ok((width > 0.0).then_some(Wrap { width, max_lines }))
}

fn transform_case(text: &str, style: &Style<'_>, mut follows_word: bool) -> String {
    let is_turkic = matches!(style.get("lang").split('-').next(), Some("tr" | "az"));
    let upper = |text: &str| if is_turkic { text.replace('i', "İ").to_uppercase() } else { text.to_uppercase() };
    let capitalize = |character: char| {
        let is_first = !follows_word;
        follows_word = character.is_alphanumeric() || (follows_word && matches!(character, '\'' | '’'));
        if is_first { upper(&character.to_string()) } else { character.to_string() }
    };
    match style.get("text-transform") {
        "uppercase" => upper(text),
        "lowercase" if is_turkic => text.replace('I', "ı").replace('İ', "i").to_lowercase(),
        "lowercase" => text.to_lowercase(),
        "capitalize" => text.chars().map(capitalize).collect(),
        _ => text.to_owned(),
    }
}

/// As in UTS #51: a variation selector decides, and otherwise the characters' own presentation.
fn asks_for_color(grapheme: &str) -> bool {
    let is_selected = grapheme.contains('\u{FE0F}') && grapheme.starts_with(is::<Emoji>);
    !grapheme.contains('\u{FE0E}') && (is_selected || grapheme.contains(is::<EmojiPresentation>))
}

fn has_ink(node: Node<'_, '_>) -> bool {
    node.is_text() && node.text().is_some_and(|text| !text.trim_ascii().is_empty())
}

fn is<Property: BinaryProperty>(character: char) -> bool {
    CodePointSetData::new::<Property>().contains(character)
}
