//! What the name of a file says about its content. Pure.

/// What a file is to the page that loads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileKind {
    /// Scripts, style sheets and fonts.
    Code,
    /// Pictures and JSON.
    Resource,
    /// Pages, downloads and all other known types.
    Document,
}

fn find_media_type(path: &str) -> Option<&'static str> {
    let (_, extension) = path.rsplit_once('.').filter(|(_, extension)| !extension.contains('/'))?;
    match extension.to_ascii_lowercase().as_str() {
        // The table lacks these, or has their obsolete types.
        "cjs" | "mjs" => Some("text/javascript"),
        "map" => Some("application/json"),
        "woff" => Some("font/woff"),
        "otf" => Some("font/otf"),
        "ktx2" => Some("image/ktx2"),
        "m3u8" => Some("application/vnd.apple.mpegurl"),
        "m4a" => Some("audio/mp4"),
        "m4s" => Some("video/iso.segment"),
        "obj" => Some("model/obj"),
        "stl" => Some("model/stl"),
        "ts" => Some("video/mp2t"),
        "usdz" => Some("model/vnd.usdz+zip"),
        _ => mime_guess::from_ext(extension).first_raw(),
    }
}

/// The value of `content-type`.
pub(crate) fn content_type(path: &str) -> String {
    match find_media_type(path) {
        Some(text) if text.starts_with("text/") => format!("{text}; charset=utf-8"),
        Some(other) => other.to_owned(),
        None if path.ends_with("/apple-app-site-association") => "application/json".to_owned(),
        None => "application/octet-stream".to_owned(),
    }
}

/// `None` if the path has no known extension.
pub(crate) fn file_kind(path: &str) -> Option<FileKind> {
    Some(match find_media_type(path)? {
        "text/javascript" | "text/css" | "application/wasm" => FileKind::Code,
        font if font.starts_with("font/") => FileKind::Code,
        "application/json" => FileKind::Resource,
        image if image.starts_with("image/") => FileKind::Resource,
        _ => FileKind::Document,
    })
}

/// Whether the path is that of a script, style sheet or font.
pub fn is_code(path: &str) -> bool {
    file_kind(path) == Some(FileKind::Code)
}

/// Whether files of this type are usually not compressed already.
pub(crate) fn is_compressible(path: &str) -> bool {
    const TYPES: [&str; 5] = ["application/wasm", "font/otf", "font/ttf", "image/bmp", "image/x-icon"];
    find_media_type(path).is_some_and(|name| {
        name.starts_with("text/") || name.ends_with("json") || name.ends_with("xml") || TYPES.contains(&name)
    })
}
