//! Renders SVG with the fonts of the call and the photos that it embeds. Nothing else is loaded.
mod encoding;
mod original; // the document without its metadata, for browsers
mod parts; // the pictures that come beside a document
mod photos;
mod references; // finds those that lead outside
mod text;
mod text_call; // sets text with the fonts that an instance keeps

use std::sync::OnceLock;

use image::RgbaImage;
use onrush_picture_files::{Error as FileError, Size, Window, is_opaque};
use resvg::{
    tiny_skia::{PixmapMut, Transform},
    usvg::{
        self, ImageHrefResolver, ImageKind, Options, Resolvers, Tree,
        roxmltree::{self, Document, Node, ParsingOptions},
    },
};

pub use self::{encoding::recognize, text_call::set_text};
use self::{
    parts::Parts,
    photos::Photos,
    text::{DEFAULT_FONT_SIZE, Typesetter},
};
use crate::{
    error::{Error, Result},
    http::Body,
    render::divide_by_alpha,
    request::Request,
};

pub const MEDIA_TYPE: &str = "image/svg+xml";

const SVG: &str = "http://www.w3.org/2000/svg";
const XLINK: &str = "http://www.w3.org/1999/xlink";

const MAX_NODES: u32 = 100_000;

/// With glyphs in place of text, and with what each `<use>` shows. It is the renderer's own limit.
const MAX_EXPANDED_NODES: u32 = 1_000_000;

/// Parsers and renderer recurse, on a small stack.
const MAX_DEPTH: u32 = 100;

/// How often documents may be embedded in each other.
const MAX_NESTING: usize = 4;

/// A well-formed document.
pub struct Svg {
    text: String,
    size: usvg::Size,
    resources: Resources,
    /// Or why it cannot be drawn. Browsers may still show it.
    photos: Result<Photos>,
}

/// What comes with a document.
struct Resources {
    typesetter: Typesetter,
    parts: Parts,
}

impl Svg {
    /// Also reads the files that follow it.
    pub fn read(file: Vec<u8>, body: &mut Body, request: &mut Request) -> Result<Self> {
        let text = encoding::decode(file)?;
        let document = parse_xml(&text, MAX_NODES)?;
        if !document.root_element().has_tag_name("svg") {
            return Err(FileError::NotAPicture.into());
        }
        let typesetter = Typesetter::new(text_call::read_fonts(body, request)?);
        let mut photos = Photos::default();
        let parts = Parts::read(body, request.parts.take().unwrap_or_default(), &mut photos)?;
        if request.typeset.is_some() {
            typesetter.insert(&document, text_call::read_typeset(body)?);
        }
        let resources = Resources { typesetter, parts };
        let (photos, size) = match photos.find(&document, &resources) {
            Ok((photos, size)) => (Ok(photos), size),
            Err(error) => (Err(error), convert(&document, None, |_| None, |_| None)?.size()),
        };
        Ok(Self { text, size, resources, photos })
    }

    pub fn size(&self) -> Size {
        self.size.to_int_size().dimensions()
    }

    /// The document for a browser, unless it must be drawn.
    pub fn original(&self) -> Result<Option<Vec<u8>>> {
        Ok(original::without_metadata(&parse_xml(&self.text, MAX_NODES)?))
    }

    /// Draws a window at a size. That is as sharp as the document's own size.
    pub fn draw(&self, Window { across, down }: Window, size: Size) -> Result<RgbaImage> {
        let (width, height) = (f64::from(size.0) / (across[1] - across[0]), f64::from(size.1) / (down[1] - down[0]));
        let to_canvas = Transform::from_translate((-across[0] * width) as f32, (-down[0] * height) as f32)
            .pre_scale(width as f32 / self.size.width(), height as f32 / self.size.height());

        let photos = self.photos.as_ref().map_err(Error::clone)?;
        let mut canvas = RgbaImage::new(size.0, size.1);
        let photos = photos.prepare(&mut canvas, to_canvas)?;
        let tree = build_tree(&parse_xml(&self.text, MAX_NODES)?, &self.resources, &|file| Ok(photos.get(file)), 0)?;

        let mut pixmap = PixmapMut::from_bytes(&mut canvas, size.0, size.1).expect("a result has a valid size");
        resvg::render(&tree, to_canvas, &mut pixmap);
        photos.paste_uncovered(&mut canvas);
        if !is_opaque(&canvas) {
            divide_by_alpha(&mut canvas);
        }
        Ok(canvas)
    }
}

fn parse_xml(text: &str, nodes_limit: u32) -> Result<Document<'_>> {
    let options = ParsingOptions { allow_dtd: true, nodes_limit, ..ParsingOptions::default() };
    Document::parse_with_options(text, options).map_err(|error| match error {
        roxmltree::Error::NodesLimitReached => too_complex(),
        other => Error::damaged(format!("invalid SVG: {other}")),
    })
}

fn is_svg_element(node: Node<'_, '_>) -> bool {
    node.is_element() && matches!(node.tag_name().namespace(), None | Some(SVG))
}

/// Gets each embedded file that is not an SVG itself, and the bitmap of each glyph.
type FindPhoto<'f> = dyn Fn(&[u8]) -> Result<Option<ImageKind>> + Sync + 'f;

/// Checks a document, sets its text, and does the same for those that it embeds. `nesting` counts those around it.
fn build_tree(
    document: &Document<'_>,
    resources: &Resources,
    find_photo: &FindPhoto<'_>,
    nesting: usize,
) -> Result<Tree> {
    if nesting > MAX_NESTING {
        return Err(Error::too_large(format!("the SVG embeds others on more than {MAX_NESTING} levels")));
    }
    references::check(document, &resources.parts)?;
    let typeset = resources.typesetter.set(document)?;

    // The renderer would go on without a picture that fails.
    let failure = OnceLock::new();
    let load = |file: &[u8]| {
        let read_nested = || {
            let text = encoding::decode(file.to_vec())?;
            build_tree(&parse_xml(&text, MAX_NODES)?, resources, find_photo, nesting + 1).map(ImageKind::SVG).map(Some)
        };
        if failure.get().is_some() {
            return None;
        }
        let loaded = if recognize(file) { read_nested() } else { find_photo(file) };
        loaded.map_err(|error| failure.set(error)).ok()?
    };
    let find_file = |href: &str| resources.parts.get(href).or_else(|| typeset.bitmaps.get(href));
    let style_sheet = resources.parts.style_sheet();
    let tree =
        convert(&parse_xml(&typeset.document, MAX_EXPANDED_NODES)?, style_sheet, load, |href| load(find_file(href)?))?;
    failure.into_inner().map_or(Ok(tree), Err)
}

/// `load_data` gets the content of each `data:` URL, and `load_other` any other URL.
fn convert(
    document: &Document<'_>,
    style_sheet: Option<String>,
    load_data: impl Fn(&[u8]) -> Option<ImageKind> + Send + Sync,
    load_other: impl Fn(&str) -> Option<ImageKind> + Send + Sync,
) -> Result<Tree> {
    let image_href = ImageHrefResolver {
        resolve_data: Box::new(|_, file, _, _| load_data(&file)),
        resolve_string: Box::new(|href, _, _| load_other(href)),
    };
    let options = Options { max_depth: MAX_DEPTH, font_size: DEFAULT_FONT_SIZE, style_sheet, ..Options::default() };
    Tree::from_xmltree(document, &options, &Resolvers { image_href }).map_err(|error| match error {
        usvg::Error::ElementsLimitReached | usvg::Error::ParsingFailed(roxmltree::Error::NodesLimitReached) => {
            too_complex()
        }
        other => Error::damaged(format!("invalid SVG: {other}")),
    })
}

fn too_complex() -> Error {
    Error::too_large(format!("the SVG is too complex: expected at most {MAX_NODES} nodes, on {MAX_DEPTH} levels"))
}
