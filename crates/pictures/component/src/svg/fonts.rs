//! The fonts of a call. The first is the default, and each is a fallback for characters that another lacks.

use std::{collections::BTreeSet, sync::Arc};

use resvg::usvg::{
    FontResolver, FontdbResolver, Group, Node, Tree,
    fontdb::{Database, FaceInfo},
    roxmltree::Document,
};
use skrifa::{FontRef, charmap::Charmap};

use crate::error::{Error, Result};

/// A space without width.
const PADDING: &str = "\u{200B}";

const JOINER: char = '\u{200D}';

/// Scripts with ligatures come before it, and emoji after it.
const FIRST_SYMBOL: char = '\u{2000}';

pub struct Fonts {
    database: Arc<Database>,
    resolver: FontdbResolver,
}

impl Fonts {
    pub fn new(files: Vec<Vec<u8>>) -> Result<Self> {
        let mut database = Database::new();
        for (index, file) in files.into_iter().enumerate() {
            let kind = if file.starts_with(b"wOF") { "a WOFF file" } else { "not a font" };
            let known = database.len();
            database.load_font_data(file);
            if database.len() == known {
                return Err(Error::missing_font(&format!("font number {} is {kind}", index + 1)));
            }
        }
        let default = database.faces().next().and_then(family).unwrap_or_default().to_owned();
        database.set_serif_family(&default);
        database.set_sans_serif_family(&default);
        let database = Arc::new(database);
        let shared = Arc::clone(&database);
        Ok(Self { database, resolver: FontdbResolver::new(move || shared) })
    }

    pub fn resolver(&self) -> &dyn FontResolver {
        &self.resolver
    }

    pub fn check_for(&self, document: &Document<'_>) -> Result<()> {
        if self.database.is_empty() && document.descendants().any(|node| node.has_tag_name("text")) {
            return Err(Error::missing_font("the SVG has text, but there is no font"));
        }
        Ok(())
    }

    /// Returns the document with the family of each fallback named, if `tree` lacks characters that a font has.
    ///
    /// The renderer gives up on fallbacks where they change the number of glyphs, as in Arabic or Devanagari beside
    /// Latin, and after the first character that no font has.
    ///
    /// It shapes a line in the font of its first span, and then replaces the glyphs of the other spans. Where one glyph
    /// replaces several, it removes a glyph for each byte, and so loses the next letters or panics. Therefore each
    /// text begins with an invisible span in the font of its script, and emoji get invisible neighbours to lose.
    pub fn name_fallbacks(&self, document: &Document<'_>, tree: &Tree) -> Option<String> {
        let mut missing = BTreeSet::new();
        find_missing(tree.root(), &mut missing);
        let families: BTreeSet<_> = missing.iter().filter_map(|character| self.find_family(*character)).collect();
        if families.is_empty() {
            return None;
        }
        let mut letters = missing.range(..FIRST_SYMBOL).rev().filter(|character| character.is_alphabetic());
        let script = letters.find_map(|letter| self.find_family(*letter));
        let source = document.input_text();
        let mut named = String::new();
        let mut copied = 0;
        let is_shown = |node: &resvg::usvg::roxmltree::Node<'_, '_>| {
            node.is_text() && node.ancestors().any(|ancestor| ancestor.has_tag_name("text"))
        };
        for range in document.descendants().filter(is_shown).map(|node| node.range()) {
            // Text from an entity lies elsewhere, and CDATA can have no elements.
            if range.start >= copied && !source[range.clone()].contains('<') {
                named += &source[copied..range.start];
                copied = range.end;
                let text = &source[range];
                let (spaces, text) = text.split_at(text.len() - text.trim_ascii_start().len());
                named += spaces;
                if let Some(family) = script.filter(|_| !text.is_empty()) {
                    named += &in_family(family, PADDING);
                }
                self.write_runs(text, &families, &mut named);
            }
        }
        Some(named + &source[copied..])
    }

    /// Puts each run of characters from one of these families into an element that names it.
    fn write_runs(&self, text: &str, families: &BTreeSet<&str>, xml: &mut String) {
        // ASCII may be a part of an escape.
        let choose =
            |character: char| self.find_family(character).filter(|it| !character.is_ascii() && families.contains(it));
        let symbols: Vec<_> =
            split_symbols(text).into_iter().map(|symbol| (symbol.chars().next().and_then(choose), symbol)).collect();
        for run in symbols.chunk_by(|one, other| one.0 == other.0) {
            let Some(family) = run[0].0 else {
                xml.extend(run.iter().map(|(_, symbol)| symbol.as_str()));
                continue;
            };
            let mut padded = String::new();
            for (_, symbol) in run {
                // On both sides, because the line may run from right to left.
                let padding = PADDING.repeat(if symbol.chars().count() > 1 { symbol.len() } else { 0 });
                padded.extend([padding.as_str(), symbol.as_str(), padding.as_str()]);
            }
            *xml += &in_family(family, &padded);
        }
    }

    fn find_family(&self, character: char) -> Option<&str> {
        let has = |file: &[u8], index| Charmap::new(&FontRef::from_index(file, index).ok()?).map(character);
        let face = self.database.faces().find(|face| self.database.with_face_data(face.id, has).flatten().is_some())?;
        family(face).filter(|name| !name.contains(['<', '&', '"', '\'']))
    }
}

fn in_family(family: &str, text: &str) -> String {
    format!("<tspan font-family=\"'{family}'\">{text}</tspan>")
}

/// Splits a text into its characters, except that the parts of an emoji stay together.
fn split_symbols(text: &str) -> Vec<String> {
    let is_flag_letter = |character: char| matches!(character, '\u{1F1E6}'..='\u{1F1FF}');
    let mut symbols: Vec<String> = Vec::new();
    for next in text.chars() {
        // Variation selectors, skin tones, and the tags of regions' flags.
        let is_modifier = matches!(next, JOINER | '\u{FE0F}' | '\u{1F3FB}'..='\u{1F3FF}' | '\u{E0020}'..='\u{E007F}');
        let continues = |last: &str| {
            let is_half_flag = last.chars().count() == 1 && last.starts_with(is_flag_letter);
            last.starts_with(|first: char| first >= FIRST_SYMBOL)
                && !next.is_ascii()
                && (is_modifier || last.ends_with(JOINER) || (is_half_flag && is_flag_letter(next)))
        };
        match symbols.last_mut().filter(|last| continues(last.as_str())) {
            Some(last) => last.push(next),
            None => symbols.push(next.to_string()),
        }
    }
    symbols
}

fn family(face: &FaceInfo) -> Option<&str> {
    face.families.first().map(|(name, _language)| name.as_str())
}

fn find_missing(group: &Group, missing: &mut BTreeSet<char>) {
    for node in group.children() {
        match node {
            Node::Group(group) => find_missing(group, missing),
            Node::Text(text) => {
                let glyphs = text.layouted().iter().flat_map(|span| &span.positioned_glyphs);
                missing.extend(glyphs.filter(|glyph| glyph.id.0 == 0).flat_map(|glyph| glyph.text.chars()));
            }
            Node::Path(_) | Node::Image(_) => {}
        }
    }
}
