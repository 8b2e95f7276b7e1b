//! File formats.

/// A format that is both read and written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Lossy, without transparency.
    Jpeg,
    /// Lossless.
    Png,
    /// Lossy or lossless.
    WebP,
    /// 256 colours, each pixel transparent or opaque.
    Gif,
    /// Written without compression and transparency.
    Bmp,
}

impl Format {
    /// The format of a file by its first bytes; its name and media type are not trusted.
    pub fn recognize(file: &[u8]) -> Option<Self> {
        match file {
            [0xFF, 0xD8, 0xFF, ..] => Some(Self::Jpeg),
            [0x89, b'P', b'N', b'G', ..] => Some(Self::Png),
            [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'E', b'B', b'P', ..] => Some(Self::WebP),
            [b'G', b'I', b'F', b'8', ..] => Some(Self::Gif),
            [b'B', b'M', _, _, _, _, 0, 0, 0, 0, ..] => Some(Self::Bmp),
            _ => None,
        }
    }

    /// Accepts any case and a leading dot.
    pub fn from_extension(extension: &str) -> Option<Self> {
        match extension.trim_start_matches('.').to_ascii_lowercase().as_str() {
            "jpg" | "jpeg" => Some(Self::Jpeg),
            "png" => Some(Self::Png),
            "webp" => Some(Self::WebP),
            "gif" => Some(Self::Gif),
            "bmp" => Some(Self::Bmp),
            _ => None,
        }
    }

    /// The extension of results, without a dot.
    pub fn extension(self) -> &'static str {
        match self {
            Self::Jpeg => "jpg",
            Self::Png => "png",
            Self::WebP => "webp",
            Self::Gif => "gif",
            Self::Bmp => "bmp",
        }
    }

    /// The `content-type` of results.
    pub fn media_type(self) -> &'static str {
        match self {
            Self::Jpeg => "image/jpeg",
            Self::Png => "image/png",
            Self::WebP => "image/webp",
            Self::Gif => "image/gif",
            Self::Bmp => "image/bmp",
        }
    }
}

/// The name of a format that phones and editors write, but that is not read here.
pub(crate) fn name_other_format(file: &[u8]) -> Option<&'static str> {
    if let [length, [b'f', b't', b'y', b'p'], brands @ ..] = file.as_chunks().0 {
        let brands = &brands[..brands.len().min((u32::from_be_bytes(*length) as usize / 4).saturating_sub(2))];
        let known = BRANDS.iter().find(|(brand, _)| brands.contains(brand));
        return Some(known.map_or("MP4 or QuickTime video", |(_, name)| name));
    }
    SIGNATURES.iter().find(|(signature, _)| file.starts_with(signature)).map(|(_, name)| *name)
}

/// The brands of ISO media files, the more specific ones first.
const BRANDS: [([u8; 4], &str); 8] = [
    (*b"avif", "AVIF"),
    (*b"avis", "AVIF"),
    (*b"heic", "HEIC"),
    (*b"heix", "HEIC"),
    (*b"hevc", "HEIC"),
    (*b"mif1", "HEIF"),
    (*b"msf1", "HEIF"),
    (*b"crx ", "Canon raw"),
];

const SIGNATURES: [(&[u8], &str); 12] = [
    (b"II*\0", "TIFF, DNG or camera raw"),
    (b"MM\0*", "TIFF, DNG or camera raw"),
    (b"II+\0", "BigTIFF"),
    (b"\xFF\x0A", "JPEG XL"),
    (b"\0\0\0\x0CJXL ", "JPEG XL"),
    (b"\0\0\0\x0CjP  ", "JPEG 2000"),
    (b"%PDF", "PDF"),
    (b"%!PS", "PostScript"),
    (b"8BPS", "Photoshop PSD"),
    (b"gimp xcf", "GIMP XCF"),
    (b"FUJIFILMCCD-RAW", "Fujifilm raw"),
    (b"\0\0\x01\0", "ICO"),
];
