//! The fonts of a call. The first is the default, and each is a fallback for characters that another lacks.

use std::{collections::BTreeSet, sync::Arc};

use resvg::usvg::{
    FontResolver, FontdbResolver, Group, Node, Tree,
    fontdb::{Database, FaceInfo},
    roxmltree::Document,
};
use skrifa::{FontRef, charmap::Charmap};

use crate::error::{Error, Result};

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
    pub fn name_fallbacks(&self, document: &Document<'_>, tree: &Tree) -> Option<String> {
        let mut missing = BTreeSet::new();
        find_missing(tree.root(), &mut missing);
        let families: BTreeSet<_> = missing.into_iter().filter_map(|character| self.find_family(character)).collect();
        if families.is_empty() {
            return None;
        }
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
                self.write_runs(&source[range], &families, &mut named);
            }
        }
        Some(named + &source[copied..])
    }

    /// Puts each run of characters from one of these families into an element that names it.
    fn write_runs(&self, text: &str, families: &BTreeSet<&str>, xml: &mut String) {
        // ASCII may be a part of an escape.
        let choose =
            |character: char| self.find_family(character).filter(|it| !character.is_ascii() && families.contains(it));
        let characters: Vec<_> = text.chars().map(|character| (character, choose(character))).collect();
        for run in characters.chunk_by(|one, other| one.1 == other.1) {
            let text: String = run.iter().map(|(character, _)| character).collect();
            *xml += &match run[0].1 {
                Some(family) => format!("<tspan font-family=\"'{family}'\">{text}</tspan>"),
                None => text,
            };
        }
    }

    fn find_family(&self, character: char) -> Option<&str> {
        let has = |file: &[u8], index| Charmap::new(&FontRef::from_index(file, index).ok()?).map(character);
        let face = self.database.faces().find(|face| self.database.with_face_data(face.id, has).flatten().is_some())?;
        family(face).filter(|name| !name.contains(['<', '&', '"', '\'']))
    }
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
