//! Writes a document again with glyphs in place of its text, and with only the CSS that the renderer reads.
//!
//! The renderer then paints the glyphs like any shape. Style sheets become `style` attributes, because their selectors
//! would match other elements afterwards.
mod cascade; // the declarations that apply to an element
mod colr; // paints glyphs with layers of colour
mod content; // the characters of a `<text>`, with their styles and positions
mod css;
mod curve; // the path of a `<textPath>`
mod fonts;
mod glyphs; // outlines and pictures
mod lines; // shapes and wraps
mod markup; // writes XML
mod paint; // from placed clusters to shapes
mod placing; // anchors, shifts and turns
mod style;
mod values; // current CSS in the forms that the renderer reads

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Mutex},
};

use resvg::usvg::roxmltree::{Document, Node, NodeId};
use typed_arena::Arena;

use self::{cascade::Cascade, content::Content, glyphs::Glyphs, markup::Tag, style::Style};
pub use self::{fonts::Fonts, glyphs::Bitmaps, style::DEFAULT_FONT_SIZE};
use super::{MAX_DEPTH, MAX_EXPANDED_NODES, is_svg_element, too_complex};
use crate::error::{Error, Result};

const MAX_CHARACTERS: usize = 100_000;

/// How many of the characters that no font has are logged.
const MAX_LOGGED: usize = 16;

/// How much longer than their sources the documents of a call may become.
const MAX_ADDED_BYTES: usize = 48 << 20;

/// A document without text.
pub struct Typeset {
    pub document: String,
    pub bitmaps: Bitmaps,
    /// The first characters that no font has.
    pub missing: Vec<char>,
}

/// Sets the documents of one call.
pub struct Typesetter {
    fonts: Fonts,
    /// By their sources. Each is read again for each result, and each time that another embeds it.
    done: Mutex<BTreeMap<String, Arc<Typeset>>>,
}

impl Typesetter {
    pub fn new(fonts: Fonts) -> Self {
        Self { fonts, done: Mutex::default() }
    }

    pub fn set(&self, document: &Document<'_>) -> Result<Arc<Typeset>> {
        let done = self.done.lock().expect("a panic ends the call");
        if let Some(typeset) = done.get(document.input_text()) {
            return Ok(Arc::clone(typeset));
        }
        let added: usize = done.iter().map(|(source, it)| it.document.len().saturating_sub(source.len())).sum();
        drop(done);
        let max_bytes = document.input_text().len() + MAX_ADDED_BYTES.saturating_sub(added);
        Ok(self.insert(document, rewrite(document, &self.fonts, max_bytes)?))
    }

    /// Keeps the result for a document, and logs the characters that it lacks.
    pub fn insert(&self, document: &Document<'_>, typeset: Typeset) -> Arc<Typeset> {
        if !typeset.missing.is_empty() {
            let codes: Vec<_> = typeset.missing.iter().map(|it| format!("U+{:04X}", u32::from(*it))).collect();
            eprintln!("drawn as a box, since pictures.fonts has no font for it: {}", codes.join(" "));
        }
        let typeset = Arc::new(typeset);
        self.done.lock().expect("a panic ends the call").insert(document.input_text().to_owned(), Arc::clone(&typeset));
        typeset
    }
}

/// For the only document of a call.
pub fn rewrite_alone(document: &Document<'_>, fonts: &Fonts) -> Result<Typeset> {
    rewrite(document, fonts, document.input_text().len() + MAX_ADDED_BYTES)
}

fn rewrite(document: &Document<'_>, fonts: &Fonts, max_bytes: usize) -> Result<Typeset> {
    let sheets = cascade::find_sheets(document);
    let mut by_id = HashMap::new();
    for node in document.descendants() {
        if let Some(id) = node.attribute("id") {
            by_id.entry(id).or_insert(node);
        }
    }
    let texts = Arena::new();
    let cascade = Cascade::new(&sheets, &texts)?;
    let source = Source { cascade, by_id, fonts, font_faces: cascade::find_font_faces(&sheets) };
    let mut writer = Writer {
        source: &source,
        glyphs: Glyphs::default(),
        xml: String::new(),
        max_bytes,
        copying: Vec::new(),
        elements: 0,
        characters: 0,
        missing: BTreeSet::new(),
    };
    writer.write(document.root_element(), &Style::with_language(fonts.language.as_deref()), None, 0)?;
    let missing = writer.missing.into_iter().take(MAX_LOGGED).collect();
    Ok(Typeset { document: writer.xml, bitmaps: writer.glyphs.bitmaps, missing })
}

/// What the elements of a document refer to.
struct Source<'a> {
    cascade: Cascade<'a>,
    by_id: HashMap<&'a str, Node<'a, 'a>>,
    fonts: &'a Fonts,
    /// The families of its `@font-face` rules, in lower case.
    font_faces: BTreeSet<String>,
}

impl<'a> Source<'a> {
    fn follow(&self, link: Node<'_, '_>) -> Option<Node<'a, 'a>> {
        self.by_id.get(markup::href(link)?.trim().strip_prefix('#')?).copied()
    }
}

struct Writer<'a> {
    source: &'a Source<'a>,
    glyphs: Glyphs,
    xml: String,
    max_bytes: usize,
    /// The targets of the `<use>` elements that are being written.
    copying: Vec<NodeId>,
    elements: u32,
    characters: usize,
    /// The characters that no font has.
    missing: BTreeSet<char>,
}

impl<'a> Writer<'a> {
    /// `id` is that of a copy.
    fn write(&mut self, node: Node<'a, 'a>, parent: &Style<'a>, id: Option<&str>, depth: u32) -> Result<()> {
        let name = node.tag_name().name();
        if !is_svg_element(node) || matches!(name, "style" | "script" | "metadata" | "title" | "desc") {
            return Ok(());
        }
        self.elements += 1;
        if depth > MAX_DEPTH || self.elements > MAX_EXPANDED_NODES || self.xml.len() > self.max_bytes {
            return Err(too_complex());
        }
        let declarations = self.source.cascade.declarations(node, &parent.variables)?;
        let style = parent.of_child(node, &declarations);
        let id = if self.copying.is_empty() { node.attribute("id") } else { id };
        let tag = Tag { node, declarations: &declarations, id };
        match name {
            "text" => self.write_text(&tag, style),
            "use" => self.write_use(&tag, &style, depth),
            _ => {
                tag.open(name, markup::href(node), &mut self.xml);
                node.children().try_for_each(|child| self.write(child, &style, None, depth + 1))?;
                markup::close(name, &mut self.xml);
                Ok(())
            }
        }
    }

    /// Text and `var()` inherit from the `<use>` that shows them, so each one gets a copy of its own.
    fn write_use(&mut self, tag: &Tag<'_, '_>, style: &Style<'a>, depth: u32) -> Result<()> {
        let may_show_text = |node: Node<'_, '_>| node.has_tag_name("text") || node.has_tag_name("use");
        let needs_copy = |target: &Node<'_, '_>| !style.variables.is_empty() || target.descendants().any(may_show_text);
        match self.source.follow(tag.node).filter(needs_copy) {
            None => tag.open("use", markup::href(tag.node), &mut self.xml),
            Some(target) if self.copying.contains(&target.id()) || tag.node.ancestors().any(|it| it == target) => {
                return Ok(());
            }
            Some(target) => {
                let id = format!("onrush-copy-{}", self.elements);
                tag.open("use", Some(&format!("#{id}")), &mut self.xml);
                self.copying.push(target.id());
                self.write(target, style, Some(&id), depth + 1)?;
                self.copying.pop();
            }
        }
        markup::close("use", &mut self.xml);
        Ok(())
    }

    fn write_text(&mut self, tag: &Tag<'_, 'a>, style: Style<'a>) -> Result<()> {
        let content = Content::read(self.source, tag, style, MAX_CHARACTERS - self.characters)?;
        self.characters += content.characters.len();
        let clusters = placing::place(&content, self.source.fonts)?;
        if clusters.iter().flat_map(|placed| &placed.cluster.glyphs).any(|glyph| glyph.id == 0) {
            let characters = content.characters.iter().map(|character| character.value);
            self.missing.extend(characters.filter(|it| !it.is_whitespace() && self.source.fonts.lack(*it)));
        }
        paint::write(tag, &content, &clusters, &mut self.glyphs, &mut self.xml, self.max_bytes)
    }
}

fn too_much_text() -> Error {
    let limit = format!("{MAX_CHARACTERS} characters, whose shapes take at most {} MiB", MAX_ADDED_BYTES >> 20);
    Error::too_large(format!("the SVG has too much text: expected at most {limit}"))
}
