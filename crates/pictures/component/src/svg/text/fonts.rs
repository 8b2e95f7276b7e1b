//! The fonts of a call, and the order in which a text tries them. The first is the default.

use std::{collections::BTreeSet, sync::Mutex};

use icu_properties::{CodePointSetData, props::DefaultIgnorableCodePoint};
use parley::{
    FontContext, FontData, FontStyle, LayoutContext,
    fontique::{Blob, FontInfo, FontInfoOverride},
};
use skrifa::{
    FontRef, MetadataProvider, Tag,
    instance::{LocationRef, Size},
    raw::{FileRef, TableProvider},
    string::StringId,
};
use svgtypes::FontFamily;

use super::style::Style;
use crate::error::{Error, Result};

/// The words by which families of CJK fonts name their regions.
const REGIONS: [&str; 5] = ["sc", "tc", "hk", "jp", "kr"];

pub struct Fonts {
    faces: Vec<Face>,
    /// That of text without a `lang`.
    pub language: Option<String>,
    pub contexts: Mutex<(FontContext, LayoutContext<()>)>,
}

pub struct Face {
    /// The name of its family in parley. Each file has its own, because the files of a family may be subsets of it.
    pub key: String,
    pub data: FontData,
    pub info: FontInfo,
    /// Of its family, in lower case. The first stands for all weights.
    names: Vec<String>,
    has_colors: bool,
    /// Such a font also has digits and a space, which are not meant for text.
    has_only_emoji: bool,
}

/// Distances from the baseline in ems, upwards.
pub struct Metrics {
    pub ascent: f32,
    pub descent: f32,
    pub x_height: f32,
    pub subscript: f32,
    pub superscript: f32,
    /// The middle of each of [`super::style::DECORATIONS`].
    pub decorations: [f32; 3],
    pub thickness: f32,
}

impl Fonts {
    pub fn new(files: Vec<Vec<u8>>, language: Option<String>) -> Result<Self> {
        let mut context = FontContext::default();
        let mut faces = Vec::new();
        for (index, file) in files.into_iter().enumerate() {
            let kind = if file.starts_with(b"wOF") { "a WOFF file" } else { "not a font" };
            let key = format!("file {index}");
            let is_single = matches!(FileRef::new(&file), Ok(FileRef::Font(_)));
            let rename = is_single.then(|| FontInfoOverride { family_name: Some(&key), ..Default::default() });
            let (blob, known) = (Blob::from(file), faces.len());
            for (family, fonts) in context.collection.register_fonts(blob.clone(), rename) {
                let key = context.collection.family_name(family).unwrap_or_default();
                faces.extend(fonts.into_iter().filter_map(|info| Face::new(key, blob.clone(), info)));
            }
            if faces.len() == known {
                return Err(Error::missing_font(&format!("font number {} is {kind}", index + 1)));
            }
            faces[known..].sort_by_key(|face| face.data.index);
        }
        Ok(Self { faces, language, contexts: Mutex::new((context, LayoutContext::new())) })
    }

    /// All faces: those of the named families, then those of the default, then the others as they are listed.
    pub fn order(&self, style: &Style<'_>, wants_emoji: bool) -> Vec<&Face> {
        let first_name = |face: &Face| face.names[0].clone();
        let named = svgtypes::parse_font_families(style.get("font-family")).unwrap_or_default();
        let is_monospace =
            |face: &&Face| !face.has_colors && face.font().post().is_ok_and(|it| it.is_fixed_pitch() > 0);
        let mut listed: Vec<_> = self.faces.iter().collect();
        prefer_region(&mut listed, style.get("lang"));
        listed.sort_by_key(|face| face.has_only_emoji);

        let named = named.into_iter().filter_map(|family| match family {
            FontFamily::Named(name) => Some(name.to_lowercase()),
            FontFamily::Serif | FontFamily::SansSerif => listed.first().copied().map(first_name),
            FontFamily::Monospace => listed.iter().copied().find(is_monospace).map(first_name),
            FontFamily::Cursive | FontFamily::Fantasy => None,
        });
        let families: Vec<_> = named.chain(listed.iter().copied().map(first_name)).collect();
        let mut order = listed;
        order.sort_by_cached_key(|face| {
            let family = families.iter().position(|name| face.names.contains(name));
            (wants_emoji && !face.has_colors, family, face.distance(style))
        });
        order
    }

    /// Whether a character needs a glyph that no font has.
    pub fn lack(&self, character: char) -> bool {
        !CodePointSetData::new::<DefaultIgnorableCodePoint>().contains(character)
            && self.faces.iter().all(|face| face.font().charmap().map(character).is_none())
    }

    /// Refuses a style for which a browser would load one of `font_faces`, unless that font is here too.
    pub fn check(&self, style: &Style<'_>, font_faces: &BTreeSet<String>) -> Result<()> {
        for family in svgtypes::parse_font_families(style.get("font-family")).unwrap_or_default() {
            let FontFamily::Named(name) = family else { break };
            if self.faces.iter().any(|face| face.names.contains(&name.to_lowercase())) {
                break;
            }
            if font_faces.contains(&name.to_lowercase()) {
                return Err(Error::missing_font(&format!("the SVG has {name:?} from @font-face, which is not loaded")));
            }
        }
        Ok(())
    }

    pub fn find(&self, data: &FontData) -> &Face {
        self.faces.iter().find(|face| face.data == *data).expect("parley has only these fonts")
    }
}

impl Face {
    fn new(key: &str, file: Blob<u8>, info: FontInfo) -> Option<Self> {
        let font = FontRef::from_index(file.as_ref(), info.index()).ok()?;
        font.head().ok().filter(|head| head.units_per_em() > 0)?;
        let ids = [StringId::TYPOGRAPHIC_FAMILY_NAME, StringId::FAMILY_NAME];
        let names = ids.into_iter().flat_map(|id| font.localized_strings(id));
        let names = names.take(100).map(|name| name.to_string().to_lowercase()).chain([key.to_lowercase()]).collect();
        let has_colors = [b"COLR", b"CBDT", b"sbix"].iter().any(|table| font.table_data(Tag::new(table)).is_some());
        let has_only_emoji = has_colors && font.charmap().map('A').is_none();
        let data = FontData::new(file, info.index());
        Some(Self { key: key.to_owned(), data, info, names, has_colors, has_only_emoji })
    }

    pub fn font(&self) -> FontRef<'_> {
        FontRef::from_index(self.data.data.as_ref(), self.data.index).expect("the font was read before")
    }

    /// Orders the faces of a family as CSS does: by width, then slant, then weight.
    fn distance(&self, style: &Style<'_>) -> [u32; 3] {
        let far = |is_far| if is_far { 1_000.0 } else { 0.0 };
        let (wanted, own) = (style.width().percentage(), self.info.width().percentage());
        let width = (wanted - own).abs() + far(own != wanted && (own > wanted) == (wanted <= 100.0));
        let has_other_slant = (style.slant() == FontStyle::Normal) != (self.info.style() == FontStyle::Normal);
        let (wanted, own) = (style.weight, self.info.weight().value());
        let detour = match wanted {
            400.0..=500.0 => far(own < wanted) + 2.0 * far(own > 500.0),
            ..400.0 => far(own > wanted),
            _ => far(own < wanted),
        };
        let weight = if self.info.has_weight_axis() { 0.0 } else { (wanted - own).abs() + detour };
        [width as u32, has_other_slant.into(), weight as u32]
    }

    pub fn metrics(&self) -> Metrics {
        let font = self.font();
        let own = font.metrics(Size::unscaled(), LocationRef::default());
        let em = f32::from(own.units_per_em);
        let x_height = own.x_height.filter(|height| *height > 0.0).unwrap_or((own.ascent - own.descent) * 0.45);
        let scripts = font.os2().map(|it| [it.y_subscript_y_offset(), it.y_superscript_y_offset()].map(f32::from));
        let [subscript, superscript] = scripts.unwrap_or([em / 5.0, em / 3.0]);
        let underline = own.underline.map_or(-em / 9.0, |line| line.offset);
        let line_through = own.strikeout.map_or(x_height / 2.0, |line| line.offset);
        Metrics {
            ascent: own.ascent / em,
            descent: own.descent / em,
            x_height: x_height / em,
            subscript: -subscript / em,
            superscript: superscript / em,
            decorations: [underline, own.ascent, line_through].map(|offset| offset / em),
            thickness: own.underline.map(|line| line.thickness).filter(|it| *it > 0.0).unwrap_or(em / 12.0) / em,
        }
    }
}

/// Moves the faces for the region of a language before those for other regions.
fn prefer_region(faces: &mut [&Face], language: &str) {
    let language = language.to_ascii_lowercase();
    let has = |part| language.split('-').any(|found| found == part);
    let wanted = match language.split('-').next() {
        Some("ja") => "jp",
        Some("ko") => "kr",
        Some("zh") if has("hans") => "sc",
        Some("zh") if has("hk") || has("mo") => "hk",
        Some("zh") if has("tw") || has("hant") => "tc",
        Some("zh") => "sc",
        _ => return,
    };
    let region = |face: &Face| REGIONS.into_iter().find(|region| face.names[0].split(' ').any(|word| word == *region));
    if let Some(first) = faces.iter().position(|face| region(face).is_some()) {
        faces[first..].sort_by_key(|face| region(face) != Some(wanted));
    }
}
