//! Shapes a paragraph with parley, and breaks it into lines.

use std::collections::HashMap;

use icu_properties::{CodePointMapData, props::VerticalOrientation};
use parley::{
    BaseDirection, FontFamily, FontFamilyName, FontFeature, FontVariation, FontWeight, Glyph, Language, Layout,
    OverflowWrap, TextStyle, TextWrapMode, WordBreak, setting::Tag,
};
use skrifa::instance::NormalizedCoord;

use super::{
    content::{Character, Content, Span, Wrap},
    fonts::{Face, Fonts},
};

/// Text shrinks to this share of its size before it is cut.
const MIN_SCALE: f32 = 0.5;

/// The halvings that find the largest scale that fits.
const SCALE_STEPS: usize = 7;

pub struct Line<'f> {
    /// Below that of the first line.
    pub baseline: f32,
    /// Without the spaces at which it breaks.
    pub width: f32,
    /// From left to right.
    pub clusters: Vec<Cluster<'f>>,
}

/// Glyphs that stay together.
pub struct Cluster<'f> {
    /// The index of its first character in the paragraph.
    pub index: usize,
    pub first: Character,
    pub x: f32,
    pub advance: f32,
    /// Relative to its start.
    pub glyphs: Vec<Glyph>,
    pub face: &'f Face,
    pub size: f32,
    pub variation: Vec<NormalizedCoord>,
    /// Whether its font lacks the weight, or the slant, that its style has.
    pub needs_bold: bool,
    pub needs_slant: bool,
}

struct Paragraph {
    layout: Layout<()>,
    characters: Vec<Character>,
    /// Where each character ends in the text that parley has.
    ends: Vec<usize>,
}

pub fn set<'f>(content: &Content<'_>, characters: &[Character], fonts: &'f Fonts) -> Vec<Line<'f>> {
    let wrap = content.wrap.filter(|_| content.spans[characters[0].span].curve.is_none());
    let lay_out = |characters: &[Character], scale| Paragraph::new(content, characters, fonts, scale, wrap);
    let mut paragraph = lay_out(characters, 1.0);
    if let Some(Wrap { width, max_lines: Some(max_lines) }) = wrap {
        let fits = |it: &Paragraph| it.layout.len() <= max_lines && it.layout.width() <= width + 0.01;
        if !fits(&paragraph) {
            paragraph = lay_out(characters, MIN_SCALE);
            if fits(&paragraph) {
                let scale = |step: usize| MIN_SCALE + (1.0 - MIN_SCALE) * step as f32 / (1 << SCALE_STEPS) as f32;
                paragraph = find_last(paragraph, 1 << SCALE_STEPS, |step| lay_out(characters, scale(step)), fits);
            } else {
                let end = paragraph.layout.get(max_lines - 1).map_or(usize::MAX, |line| line.text_range().end);
                let shown = &characters[..paragraph.ends.partition_point(|it| *it <= end).max(1)];
                let cut = |length| lay_out(&with_ellipsis(characters, length, fonts), MIN_SCALE);
                paragraph = find_last(cut(0), shown.len() + 1, cut, fits);
            }
        }
    }
    paragraph.lines(content, fonts, wrap.is_some())
}

/// The last of `count` attempts that fits, or the first, which is `found`.
fn find_last<T>(mut found: T, count: usize, attempt: impl Fn(usize) -> T, fits: impl Fn(&T) -> bool) -> T {
    let (mut good, mut bad) = (0, count);
    while bad - good > 1 {
        let middle = good.midpoint(bad);
        match Some(attempt(middle)).filter(&fits) {
            Some(better) => (found, good) = (better, middle),
            None => bad = middle,
        }
    }
    found
}

/// The whole graphemes among the first `length` characters, and an ellipsis.
fn with_ellipsis(characters: &[Character], length: usize, fonts: &Fonts) -> Vec<Character> {
    let is_end = |end: &usize| characters.get(*end).is_none_or(|next| next.is_start);
    let follows_ink = |end: &usize| !characters[end - 1].value.is_whitespace();
    let end = (1..=length).rev().filter(is_end).find(follows_ink).unwrap_or(0);
    let span = characters[end.saturating_sub(1)].span;
    let ellipsis = if fonts.lack('…') { "..." } else { "…" }.chars();
    let ellipsis =
        ellipsis.map(|value| Character { value, span, is_start: true, is_emoji: false, position: [None; 5] });
    characters[..end].iter().copied().chain(ellipsis).collect()
}

impl Paragraph {
    fn new(content: &Content<'_>, characters: &[Character], fonts: &Fonts, scale: f32, wrap: Option<Wrap>) -> Self {
        let root = &content.spans[0];
        let (font_context, layout_context) = &mut *fonts.contexts.lock().expect("a panic ends the call");
        let mut builder = layout_context.style_run_builder(font_context, scale, false);
        builder.set_base_direction(match root.unicode_bidi {
            "plaintext" => BaseDirection::Auto,
            _ if root.style.is_rtl() => BaseDirection::Rtl,
            _ => BaseDirection::Ltr,
        });
        let root_style = builder.push_style(text_style(root, fonts, false, false), None);

        let (mut text, mut ends, mut open) = (String::new(), Vec::new(), Vec::new());
        let mut styles = HashMap::from([((0, false, false), root_style)]);
        let mut runs: Vec<(u16, usize)> = Vec::new();
        let mut kind = (usize::MAX, false, false);
        for character in characters {
            if character.span != kind.0 {
                change_embeddings(content, &mut open, character.span, &mut text);
            }
            if character.is_start || ends.is_empty() {
                kind = (character.span, character.is_emoji, root.style.is_vertical() && is_upright(character));
            }
            let style = *styles.entry(kind).or_insert_with(|| {
                builder.push_style(text_style(&content.spans[kind.0], fonts, kind.1, kind.2), Some(root_style))
            });
            text.push(character.value);
            ends.push(text.len());
            runs.pop_if(|(last, _)| *last == style);
            runs.push((style, text.len()));
        }
        let mut start = 0;
        for (style, end) in runs {
            builder.push_style_run(style, std::mem::replace(&mut start, end)..end);
        }
        let mut layout = builder.build(&text);
        layout.break_all_lines(wrap.map(|wrap| wrap.width));
        Self { layout, characters: characters.to_vec(), ends }
    }

    fn lines<'f>(&self, content: &Content<'_>, fonts: &'f Fonts, wraps: bool) -> Vec<Line<'f>> {
        let top = self.layout.first_baseline().unwrap_or_default();
        let read = |line: parley::Line<'_, ()>| {
            let metrics = line.metrics();
            let hanging = if wraps { metrics.hanging_advance } else { 0.0 };
            let mut x = if self.layout.is_rtl() { -hanging } else { 0.0 };
            let mut clusters = Vec::new();
            for run in line.runs() {
                let face = fonts.find(run.font());
                let variation = run.normalized_coords().iter().map(|it| NormalizedCoord::from_bits(it.to_bits()));
                for cluster in run.visual_clusters() {
                    let mut advance = 0.0;
                    let mut glyphs: Vec<_> = cluster.glyphs().collect();
                    for glyph in &mut glyphs {
                        glyph.x += advance;
                        advance += glyph.advance;
                    }
                    let index = self.ends.partition_point(|end| *end <= cluster.text_range().start);
                    let Some(first) = self.characters.get(index).copied().filter(|_| !glyphs.is_empty()) else {
                        continue;
                    };
                    let is_light = face.info.weight().value() < 600.0 && !face.info.has_weight_axis();
                    clusters.push(Cluster {
                        index,
                        first,
                        x,
                        advance,
                        glyphs,
                        face,
                        size: run.font_size(),
                        variation: variation.clone().collect(),
                        needs_bold: is_light && content.spans[first.span].style.weight >= 600.0,
                        needs_slant: run.synthesis().skew().is_some(),
                    });
                    x += advance;
                }
            }
            Line { baseline: metrics.baseline - top, width: metrics.advance - hanging, clusters }
        };
        self.layout.lines().map(read).collect()
    }
}

/// Whether it stands upright in vertical text. Others lie on their side.
pub fn is_upright(character: &Character) -> bool {
    let orientation = CodePointMapData::<VerticalOrientation>::new().get(character.value);
    character.is_emoji || matches!(orientation, VerticalOrientation::Upright | VerticalOrientation::TransformedUpright)
}

/// Writes the control characters for which `unicode-bidi` stands, from the spans that are `open` to those of `span`.
fn change_embeddings(content: &Content<'_>, open: &mut Vec<usize>, span: usize, text: &mut String) {
    let controls = |span: &usize| {
        let Span { unicode_bidi, style, parent, .. } = &content.spans[*span];
        let pick = |ltr, rtl| if style.is_rtl() { rtl } else { ltr };
        match *unicode_bidi {
            "bidi-override" => (pick("\u{202D}", "\u{202E}"), "\u{202C}"),
            "isolate-override" => (pick("\u{2068}\u{202D}", "\u{2068}\u{202E}"), "\u{202C}\u{2069}"),
            _ if parent.is_none() => ("", ""),
            "embed" => (pick("\u{202A}", "\u{202B}"), "\u{202C}"),
            "isolate" => (pick("\u{2066}", "\u{2067}"), "\u{2069}"),
            "plaintext" => ("\u{2068}", "\u{2069}"),
            _ => ("", ""),
        }
    };
    let needed = content.ancestry(span);
    let shared = open.iter().zip(&needed).take_while(|(one, other)| one == other).count();
    text.extend(open[shared..].iter().rev().map(|span| controls(span).1));
    text.extend(needed[shared..].iter().map(|span| controls(span).0));
    *open = needed;
}

fn text_style<'f>(span: &Span<'_>, fonts: &'f Fonts, is_emoji: bool, is_upright: bool) -> TextStyle<'f, 'static, ()> {
    let style = &span.style;
    let faces = fonts.order(style, is_emoji);
    let families = faces.iter().copied().map(|face| FontFamilyName::named(&face.key));
    let mut features = style.features();
    features.extend(FontFeature::parse_css_list("'vert', 'kern' 0").flatten().filter(|_| is_upright));
    let optical_size = faces[0].info.axes().iter().find(|axis| axis.tag == "opsz");
    let fixed_size = optical_size.filter(|_| style.get("font-optical-sizing") == "none");
    let fixed_size = fixed_size.map(|axis| FontVariation::new(Tag::new(b"opsz"), axis.default));
    let stated = FontVariation::parse_css_list(style.get("font-variation-settings")).map_while(Result::ok);
    let variations = fixed_size.into_iter().chain(stated);
    TextStyle {
        font_family: FontFamily::List(families.collect()),
        font_size: style.size,
        font_width: style.width(),
        font_style: style.slant(),
        font_weight: FontWeight::new(style.weight),
        font_variations: parley::FontVariations::List(variations.collect()),
        font_features: parley::FontFeatures::List(features.into()),
        locale: Language::parse_prefix(style.get("lang")).ok().map(|(language, _)| language),
        line_height: style.line_height,
        word_spacing: style.word_spacing,
        letter_spacing: style.letter_spacing,
        word_break: match style.get("word-break") {
            "break-all" => WordBreak::BreakAll,
            "keep-all" => WordBreak::KeepAll,
            _ => WordBreak::Normal,
        },
        overflow_wrap: OverflowWrap::BreakWord,
        text_wrap_mode: if style.get("white-space") == "nowrap" { TextWrapMode::NoWrap } else { TextWrapMode::Wrap },
        ..TextStyle::default()
    }
}
