//! The photos in an SVG. The renderer would ignore their orientation, profile and limits, and shrink them coarsely.
//!
//! A first pass with placeholders finds how large each is drawn. The renderer then gets it decoded at that size.

use std::{
    borrow::Cow,
    collections::{BTreeMap, btree_map::Entry},
    hash::{DefaultHasher, Hasher},
    sync::{Arc, Mutex},
};

use image::{
    ExtendedColorType, ImageEncoder, RgbaImage,
    codecs::png::{CompressionType, FilterType, PngEncoder},
};
use onrush_picture_files::{
    Error as FileError, Format, Header, Profile, Size, Window, count_pixels, is_opaque, resize,
};
use resvg::{
    tiny_skia::Transform,
    usvg::{self, Group, ImageKind, Node, roxmltree::Document},
};

use super::{Resources, build_tree};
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

#[derive(Default)]
pub struct Photos {
    by_key: BTreeMap<Key, Photo>,
    /// What is drawn before anything else, if that is a photo.
    first: Option<Key>,
    /// The photos that nothing is drawn over.
    uncovered: Vec<Key>,
    /// How many count against [`MAX_PHOTOS`].
    large: usize,
}

struct Photo {
    content: Content,
    /// Upright.
    size: Size,
    /// How often the document uses it.
    uses: usize,
    /// From its pixels to the document, for each use outside of patterns, masks and nested documents.
    places: Vec<Transform>,
}

enum Content {
    File(Vec<u8>, Header),
    /// In sRGB.
    Pixels(RgbaImage),
}

/// The decoded photos.
#[derive(Default)]
pub struct Prepared<'p> {
    /// For the renderer.
    by_key: BTreeMap<Key, ImageKind>,
    /// Those that are copied into the canvas afterwards, with their corners.
    uncovered: Vec<(Cow<'p, RgbaImage>, Size)>,
}

impl Prepared<'_> {
    pub fn get(&self, file: &[u8]) -> Option<ImageKind> {
        self.by_key.get(&key_of(file)).cloned()
    }

    pub fn paste_uncovered(&self, canvas: &mut RgbaImage) {
        self.uncovered.iter().for_each(|(pixels, corner)| paste(canvas, pixels, *corner));
    }
}

impl Photos {
    /// Adds a picture that is decoded already. `name` stands for its file.
    pub fn add_pixels(&mut self, name: &[u8], pixels: RgbaImage) {
        let size = pixels.dimensions();
        self.by_key.insert(key_of(name), Photo { content: Content::Pixels(pixels), size, uses: 0, places: Vec::new() });
    }

    /// Adds those of a document. Also returns its size.
    pub fn find(self, document: &Document<'_>, resources: &Resources) -> Result<(Self, usvg::Size)> {
        let found = Mutex::new(self);
        let add = |file: &[u8]| found.lock().expect("a panic ends the call").add(file).map(Some);
        let tree = build_tree(document, resources, &add, 0)?;
        let mut photos = found.into_inner().expect("a panic ends the call");
        // Without a width and a height, the number of its pixels decides how large a photo is.
        let mut images = document.descendants().filter(|node| node.has_tag_name("image"));
        if images.all(|image| image.has_attribute("width") && image.has_attribute("height")) {
            photos.add_places(tree.root());
            photos.first = find_first(tree.root());
            photos.uncovered = find_uncovered(tree.root());
        }
        Ok((photos, tree.size()))
    }

    /// Decodes all photos. One that is the background, or that nothing covers, goes straight into the canvas, which is
    /// much faster.
    pub fn prepare(&self, canvas: &mut RgbaImage, to_canvas: Transform) -> Result<Prepared<'_>> {
        let mut prepared = Prepared::default();
        let mut pixels = 0;
        for (key, photo) in self.by_key.iter().filter(|(_, photo)| photo.uses > 0) {
            let whole = photo.find_whole_pixels(to_canvas, canvas.dimensions());
            if let Some((corner, size)) = whole.filter(|_| self.first == Some(*key)) {
                let background = photo.decode(size)?;
                if size == canvas.dimensions() {
                    *canvas = background.into_owned()
                } else {
                    paste(canvas, &background, corner)
                }
                continue;
            }
            let whole = whole.filter(|_| self.uncovered.contains(key));
            let size = whole.map_or_else(|| photo.drawn_size(to_canvas), |(_, size)| size);
            pixels += count_pixels(size);
            if pixels > MAX_PIXELS {
                let limit = format!("{} megapixels: give each <image> a width and a height", MAX_PIXELS / 1_000_000);
                return Err(Error::too_large(format!("the photos in the SVG are drawn with more than {limit}")));
            }
            let decoded = photo.decode(size)?;
            match whole {
                Some((corner, _)) => prepared.uncovered.push((decoded, corner)),
                None => drop(prepared.by_key.insert(*key, ImageKind::PNG(Arc::new(to_plain_png(&decoded)?)))),
            }
        }
        Ok(prepared)
    }

    /// Returns a placeholder.
    fn add(&mut self, file: &[u8]) -> Result<ImageKind> {
        let key = key_of(file);
        let photo = match self.by_key.entry(key) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                let header = read_header(file)?;
                self.large += usize::from(count_pixels(header.size()) > MAX_ICON_PIXELS);
                let content = Content::File(file.to_vec(), header);
                place.insert(Photo { content, size: header.size(), uses: 0, places: Vec::new() })
            }
        };
        photo.uses += 1;
        if self.large > MAX_PHOTOS {
            return Err(Error::too_large(format!("the SVG has more than {MAX_PHOTOS} photos")));
        }
        let (width, height) = photo.size;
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
        let (width, height) = self.size;
        if self.places.len() != self.uses {
            return (width, height);
        }
        let scales = self.places.iter().map(|place| to_canvas.pre_concat(*place).get_scale());
        let scale = scales.fold(0.0, |largest, (across, down)| across.max(down).max(largest)).min(1.0);
        [width, height].map(|side| (side as f32 * scale).round().max(1.0) as u32).into()
    }

    /// Its corner and size, if it is opaque, upright, used once, and covers whole pixels within the canvas.
    fn find_whole_pixels(&self, to_canvas: Transform, canvas: Size) -> Option<(Size, Size)> {
        let is_opaque = match &self.content {
            Content::File(_, header) => header.format == Format::Jpeg,
            Content::Pixels(pixels) => is_opaque(pixels),
        };
        let ([place], 1, true) = (&self.places[..], self.uses, is_opaque) else { return None };
        let place = to_canvas.pre_concat(*place);
        let whole =
            |length: f32| (length > -0.01 && (length - length.round()).abs() < 0.01).then(|| length.round() as u32);
        let (width, height) = self.size;
        let corner = (whole(place.tx)?, whole(place.ty)?);
        let size = (whole(width as f32 * place.sx)?, whole(height as f32 * place.sy)?);
        let is_within = size.0 <= canvas.0.checked_sub(corner.0)? && size.1 <= canvas.1.checked_sub(corner.1)?;
        (is_within && !place.has_skew() && count_pixels(size) > 0).then_some((corner, size))
    }

    /// Upright, and in sRGB.
    fn decode(&self, size: Size) -> Result<Cow<'_, RgbaImage>> {
        let (file, header) = match &self.content {
            Content::File(file, header) => (file, *header),
            Content::Pixels(pixels) if size == self.size => return Ok(Cow::Borrowed(pixels)),
            Content::Pixels(pixels) => return Ok(Cow::Owned(resize(pixels, Window::WHOLE, size)?)),
        };
        let (width, height) = self.size;
        let scale = (f64::from(size.0) / f64::from(width)).max(f64::from(size.1) / f64::from(height));
        let (mut pixels, profile) = if size == (width, height) {
            let (pixels, profile) = onrush_picture_files::decode(file, &header)?;
            (onrush_picture_files::orientation::apply(pixels, header.orientation), profile)
        } else {
            let decoded = Decoded::new(file, header, scale)?;
            (decoded.to_rgba(Window::WHOLE, size)?, decoded.profile)
        };
        profile.convert(&mut pixels, &Profile::default())?;
        Ok(Cow::Owned(pixels))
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

fn find_uncovered(root: &Group) -> Vec<Key> {
    let mut nodes = Vec::new();
    list_drawn(root, &mut nodes);
    let covers = |later: &Node, photo: &Node| {
        let area = match later {
            Node::Path(path) => path.abs_stroke_bounding_box(),
            other => other.abs_layer_bounding_box().map(|area| area.to_rect()),
        };
        let photo = photo.abs_layer_bounding_box().map(|area| area.to_rect());
        area.zip(photo).is_none_or(|(area, photo)| area.intersect(&photo).is_some())
    };
    let photos = nodes.iter().enumerate().filter_map(|(index, node)| Some((index, key_in(node)?))).take(MAX_PHOTOS);
    let uncovered = photos.filter(|(index, _)| !nodes[index + 1..].iter().any(|later| covers(later, nodes[*index])));
    uncovered.map(|(_, key)| key).collect()
}

/// What is drawn onto the canvas, in order. A group with a layer of its own counts as a whole.
fn list_drawn<'g>(group: &'g Group, nodes: &mut Vec<&'g Node>) {
    for node in group.children() {
        match node {
            Node::Group(group) if !group.should_isolate() => list_drawn(group, nodes),
            node => nodes.push(node),
        }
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
