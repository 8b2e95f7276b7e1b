//! Renders SVG with the fonts of the call and the photos that it embeds. Nothing else is loaded.
mod fonts;
mod photos;
mod references; // finds those that lead outside

use image::RgbaImage;
use onrush_picture_files::{Error as FileError, Size, Window, is_opaque};
use resvg::{
    tiny_skia::{PixmapMut, Transform},
    usvg::{
        self, FontResolver, ImageHrefResolver, ImageKind, Options, Resolvers, Tree,
        roxmltree::{self, Document, ParsingOptions},
    },
};

use self::{fonts::Fonts, photos::Photos};
use crate::error::{Error, Result};

const MAX_NODES: u32 = 100_000;

/// Parsers and renderer recurse, on a small stack.
const MAX_DEPTH: u32 = 100;

const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

/// A valid document.
pub struct Svg {
    text: String,
    size: usvg::Size,
    fonts: Fonts,
    photos: Photos,
}

/// Whether a file is XML that mentions the element. An error page in HTML may do that too.
pub fn recognize(file: &[u8]) -> bool {
    let text = file.strip_prefix(BYTE_ORDER_MARK).unwrap_or(file).trim_ascii_start();
    let is_html = |start: &[u8]| text.get(..start.len()).is_some_and(|found| found.eq_ignore_ascii_case(start));
    text.starts_with(b"<")
        && !is_html(b"<!doctype html")
        && !is_html(b"<html")
        && text.windows(4).any(|word| word == b"<svg" || word == b":svg")
}

impl Svg {
    pub fn new(file: Vec<u8>, fonts: Vec<Vec<u8>>) -> Result<Self> {
        let mut text = String::from_utf8(file).map_err(|_| Error::damaged("the SVG is not in UTF-8"))?;
        // Templates often begin with a line break, which XML does not allow before its declaration.
        text.drain(..text.len() - text.trim_start_matches(['\u{FEFF}', ' ', '\t', '\r', '\n']).len());
        let document = parse_xml(&text)?;
        if !document.root_element().has_tag_name("svg") {
            return Err(FileError::NotAPicture.into());
        }
        references::check(&document)?;
        let (photos, size) = Photos::find(&document)?;
        Ok(Self { size, fonts: Fonts::new(fonts)?, photos, text })
    }

    pub fn size(&self) -> Size {
        self.size.to_int_size().dimensions()
    }

    /// Draws a window at a size. That is as sharp as the document's own size.
    pub fn draw(&self, Window { across, down }: Window, size: Size) -> Result<RgbaImage> {
        let (width, height) = (f64::from(size.0) / (across[1] - across[0]), f64::from(size.1) / (down[1] - down[0]));
        let to_canvas = Transform::from_translate((-across[0] * width) as f32, (-down[0] * height) as f32)
            .pre_scale(width as f32 / self.size.width(), height as f32 / self.size.height());

        let mut canvas = RgbaImage::new(size.0, size.1);
        let photos = self.photos.prepare(&mut canvas, to_canvas)?;
        let build = |document: &Document<'_>| build_tree(document, self.fonts.resolver(), |file| photos.get(file));
        let document = parse_xml(&self.text)?;
        self.fonts.check_for(&document)?;
        let mut tree = build(&document)?;
        if let Some(text) = self.fonts.name_fallbacks(&document, &tree) {
            tree = build(&parse_xml(&text)?)?;
        }

        let mut pixmap = PixmapMut::from_bytes(&mut canvas, size.0, size.1).expect("a result has a valid size");
        resvg::render(&tree, to_canvas, &mut pixmap);
        if !is_opaque(&canvas) {
            canvas.as_chunks_mut().0.iter_mut().for_each(divide_by_alpha);
        }
        Ok(canvas)
    }
}

fn parse_xml(text: &str) -> Result<Document<'_>> {
    let options = ParsingOptions { allow_dtd: true, nodes_limit: MAX_NODES, ..ParsingOptions::default() };
    Document::parse_with_options(text, options).map_err(|error| match error {
        roxmltree::Error::NodesLimitReached => too_complex(),
        other => Error::damaged(format!("invalid SVG: {other}")),
    })
}

/// `find_photo` gets each embedded file that is not an SVG itself.
fn build_tree(
    document: &Document<'_>,
    font: &dyn FontResolver,
    find_photo: impl Fn(&[u8]) -> Option<ImageKind> + Send + Sync,
) -> Result<Tree> {
    let read_nested = ImageHrefResolver::default_data_resolver();
    let image_href = ImageHrefResolver {
        resolve_data: Box::new(|_, file, options, resolvers| match recognize(&file) {
            true => read_nested("image/svg+xml", file, options, resolvers),
            false => find_photo(&file),
        }),
        resolve_string: Box::new(|_, _, _| None),
    };
    let options = Options { max_depth: MAX_DEPTH, ..Options::default() };
    Tree::from_xmltree(document, &options, &Resolvers { image_href, font }).map_err(|error| match error {
        usvg::Error::ElementsLimitReached | usvg::Error::ParsingFailed(roxmltree::Error::NodesLimitReached) => {
            too_complex()
        }
        other => Error::damaged(format!("invalid SVG: {other}")),
    })
}

fn too_complex() -> Error {
    Error::too_large(format!("the SVG is too complex: expected at most {MAX_NODES} nodes, on {MAX_DEPTH} levels"))
}

fn divide_by_alpha([colors @ .., alpha]: &mut [u8; 4]) {
    if (1..u8::MAX).contains(alpha) {
        let alpha = u32::from(*alpha);
        *colors = colors.map(|color| ((u32::from(color) * 255 + alpha / 2) / alpha) as u8);
    }
}
