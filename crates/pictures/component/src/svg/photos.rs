//! The photos in an SVG. The renderer would ignore their orientation, profile and limits, and shrink them coarsely.
//!
//! A first pass with placeholders finds how large each is drawn. The renderer then gets it decoded at that size.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hasher},
    sync::{Arc, Mutex},
};

use image::{
    ExtendedColorType, ImageEncoder, RgbaImage,
    codecs::png::{CompressionType, FilterType, PngEncoder},
};
use onrush_picture_files::{Error as FileError, Format, Header, Profile, Size, Window, count_pixels};
use resvg::{
    tiny_skia::Transform,
    usvg::{self, Group, ImageKind, Node, roxmltree::Document},
};

use super::{build_tree, text::Typesetter};
use crate::{
    error::{Error, Result},
    geometry::MAX_PIXELS,
    render::paste,
    source::{Decoded, read_header},
};

/// A PNG file up to its width and height. In a placeholder, the key of a photo follows them.
const PNG_START: &[u8] = b"\x89PNG\r\n\x1A\n\0\0\0\x0DIHDR";

const MAX_PHOTOS: usize = 256;

/// Pictures up to this size, such as emoji, do not count as photos.
const MAX_ICON_PIXELS: u64 = 256 * 256;

/// The hash of a file.
type Key = [u8; 8];

pub struct Photos {
    by_key: BTreeMap<Key, Photo>,
    /// What is drawn before anything else, if that is a photo.
    first: Option<Key>,
    /// How many count against [`MAX_PHOTOS`].
    large: usize,
}

struct Photo {
    file: Vec<u8>,
    header: Header,
    /// How often the document uses it.
    uses: usize,
    /// From its pixels to the document, for each use outside of patterns, masks and nested documents.
    places: Vec<Transform>,
}

/// The photos for the renderer, by their keys.
pub struct Prepared(BTreeMap<Key, ImageKind>);

impl Prepared {
    pub fn get(&self, file: &[u8]) -> Option<ImageKind> {
        self.0.get(&key_of(file)).cloned()
    }
}

impl Photos {
    /// Also returns the size of the document.
    pub fn find(document: &Document<'_>, typesetter: &Typesetter) -> Result<(Self, usvg::Size)> {
        let found = Mutex::new(Self { by_key: BTreeMap::new(), first: None, large: 0 });
        let add = |file: &[u8]| found.lock().expect("a panic ends the call").add(file).map(Some);
        let tree = build_tree(document, typesetter, &add, 0)?;
        let mut photos = found.into_inner().expect("a panic ends the call");
        // Without a width and a height, the number of its pixels decides how large a photo is.
        let mut images = document.descendants().filter(|node| node.has_tag_name("image"));
        if images.all(|image| image.has_attribute("width") && image.has_attribute("height")) {
            photos.add_places(tree.root());
            photos.first = find_first(tree.root());
        }
        Ok((photos, tree.size()))
    }

    /// Decodes all photos. One that is the background goes straight into the empty canvas, which is much faster.
    pub fn prepare(&self, canvas: &mut RgbaImage, to_canvas: Transform) -> Result<Prepared> {
        let mut prepared = BTreeMap::new();
        let mut pixels = 0;
        for (key, photo) in &self.by_key {
            if self.first == Some(*key)
                && let Some((corner, size)) = photo.find_whole_pixels(to_canvas, canvas.dimensions())
            {
                let background = photo.decode(size)?;
                if size == canvas.dimensions() {
                    *canvas = background
                } else {
                    paste(canvas, &background, corner)
                }
                continue;
            }
            let size = photo.drawn_size(to_canvas);
            pixels += count_pixels(size);
            if pixels > MAX_PIXELS {
                let limit = format!("{} megapixels: give each <image> a width and a height", MAX_PIXELS / 1_000_000);
                return Err(Error::too_large(format!("the photos in the SVG are drawn with more than {limit}")));
            }
            prepared.insert(*key, ImageKind::PNG(Arc::new(to_plain_png(&photo.decode(size)?)?)));
        }
        Ok(Prepared(prepared))
    }

    /// Returns a placeholder.
    fn add(&mut self, file: &[u8]) -> Result<ImageKind> {
        let key = key_of(file);
        let header = read_header(file)?;
        self.large += usize::from(count_pixels(header.size()) > MAX_ICON_PIXELS && !self.by_key.contains_key(&key));
        self.by_key
            .entry(key)
            .or_insert_with(|| Photo { file: file.to_vec(), header, uses: 0, places: Vec::new() })
            .uses += 1;
        if self.large > MAX_PHOTOS {
            return Err(Error::too_large(format!("the SVG has more than {MAX_PHOTOS} photos")));
        }
        let (width, height) = header.size();
        Ok(ImageKind::PNG(Arc::new([PNG_START, &width.to_be_bytes(), &height.to_be_bytes(), &key].concat())))
    }

    fn add_places(&mut self, group: &Group) {
        for node in group.children() {
            if let Node::Group(group) = node {
                self.add_places(group);
            } else if let Some(photo) = key_in(node).and_then(|key| self.by_key.get_mut(&key)) {
                photo.places.push(node.abs_transform());
            }
        }
    }
}

impl Photo {
    /// It is never enlarged here.
    fn drawn_size(&self, to_canvas: Transform) -> Size {
        let (width, height) = self.header.size();
        if self.places.len() != self.uses {
            return (width, height);
        }
        let scales = self.places.iter().map(|place| to_canvas.pre_concat(*place).get_scale());
        let scale = scales.fold(0.0, |largest, (across, down)| across.max(down).max(largest)).min(1.0);
        [width, height].map(|side| (side as f32 * scale).round().max(1.0) as u32).into()
    }

    /// Its corner and size, if it is opaque, upright, used once, and covers whole pixels within the canvas.
    fn find_whole_pixels(&self, to_canvas: Transform, canvas: Size) -> Option<(Size, Size)> {
        let ([place], 1, Format::Jpeg) = (&self.places[..], self.uses, self.header.format) else { return None };
        let place = to_canvas.pre_concat(*place);
        let whole =
            |length: f32| (length > -0.01 && (length - length.round()).abs() < 0.01).then(|| length.round() as u32);
        let (width, height) = self.header.size();
        let corner = (whole(place.tx)?, whole(place.ty)?);
        let size = (whole(width as f32 * place.sx)?, whole(height as f32 * place.sy)?);
        let is_within = size.0 <= canvas.0.checked_sub(corner.0)? && size.1 <= canvas.1.checked_sub(corner.1)?;
        (is_within && !place.has_skew() && count_pixels(size) > 0).then_some((corner, size))
    }

    /// Upright, and in sRGB.
    fn decode(&self, size: Size) -> Result<RgbaImage> {
        let (width, height) = self.header.size();
        let scale = (f64::from(size.0) / f64::from(width)).max(f64::from(size.1) / f64::from(height));
        let (mut pixels, profile) = if size == (width, height) {
            let (pixels, profile) = onrush_picture_files::decode(&self.file, &self.header)?;
            (onrush_picture_files::orientation::apply(pixels, self.header.orientation), profile)
        } else {
            let decoded = Decoded::new(&self.file, self.header, scale)?;
            (decoded.to_rgba(Window::WHOLE, size)?, decoded.profile)
        };
        profile.convert(&mut pixels, &Profile::default())?;
        Ok(pixels)
    }
}

fn key_of(file: &[u8]) -> Key {
    let mut hasher = DefaultHasher::new();
    hasher.write(file);
    hasher.finish().to_be_bytes()
}

fn key_in(node: &Node) -> Option<Key> {
    let Node::Image(image) = node else { return None };
    let ImageKind::PNG(placeholder) = image.kind() else { return None };
    placeholder.last_chunk().copied().filter(|_| image.is_visible())
}

fn find_first(group: &Group) -> Option<Key> {
    match group.children().first().filter(|_| !group.should_isolate())? {
        Node::Group(group) => find_first(group),
        node => key_in(node),
    }
}

fn to_plain_png(pixels: &RgbaImage) -> Result<Vec<u8>> {
    let mut file = Vec::new();
    let encoder = PngEncoder::new_with_quality(&mut file, CompressionType::Uncompressed, FilterType::NoFilter);
    encoder
        .write_image(pixels, pixels.width(), pixels.height(), ExtendedColorType::Rgba8)
        .map_err(FileError::internal)?;
    Ok(file)
}
