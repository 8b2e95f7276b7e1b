//! Each test decodes a whole file of 3 x 2 pixels, which orientation 6 turns into 2 x 3.

use image::RgbaImage;
use miniz_oxide::deflate::compress_to_vec_zlib;

use super::*;
use crate::{
    Format,
    test_files::{read, write},
};

const XMP: &[u8] = br#"<rdf:Description tiff:Orientation="6"/>"#;

fn exif(orientation: u8) -> Vec<u8> {
    [&b"MM\0*\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0"[..], &[orientation], &[0; 6]].concat()
}

fn prefixed_exif() -> Vec<u8> {
    [EXIF_PREFIX, &exif(6)].concat()
}

fn plain_file(format: Format) -> Vec<u8> {
    write(RgbaImage::new(3, 2), format)
}

fn is_turned(file: Vec<u8>) -> bool {
    read(&file).unwrap().dimensions() == (2, 3)
}

fn png_chunk(kind: &[u8], content: &[u8]) -> Vec<u8> {
    let checked = [kind, content].concat();
    [&(content.len() as u32).to_be_bytes()[..], &checked, &crc32fast::hash(&checked).to_be_bytes()].concat()
}

/// The text in each of the four forms that PNG has.
fn png_texts(keyword: &str, text: &[u8]) -> Vec<Vec<u8>> {
    let keyword = keyword.as_bytes();
    let compressed = compress_to_vec_zlib(text, 1);
    vec![
        png_chunk(b"tEXt", &[keyword, b"\0", text].concat()),
        png_chunk(b"zTXt", &[keyword, b"\0\0", &compressed].concat()),
        png_chunk(b"iTXt", &[keyword, b"\0\0\0en\0name\0", text].concat()),
        png_chunk(b"iTXt", &[keyword, b"\0\x01\0\0\0", &compressed].concat()),
    ]
}

fn raw_profile(name: &str, bytes: &[u8]) -> Vec<Vec<u8>> {
    let to_line = |line: &[u8]| line.iter().map(|byte| format!("{byte:02x}")).collect::<String>() + "\n";
    let lines: String = bytes.chunks(9).map(to_line).collect();
    png_texts(&format!("Raw profile type {name}"), format!("\n{name}\n{:8}\n{lines}", bytes.len()).as_bytes())
}

/// Two files: with the chunks before the pixels, and after them.
fn pngs_with(chunks: &[u8]) -> [Vec<u8>; 2] {
    let file = plain_file(Format::Png);
    [33, file.len() - 12].map(|offset| [&file[..offset], chunks, &file[offset..]].concat())
}

/// The flags always announce both EXIF and XMP, as in files from which a program has removed one of them.
fn webp_with(kind: &[u8], content: &[u8]) -> Vec<u8> {
    let mut file = plain_file(Format::WebP);
    assert_eq!(&file[12..16], b"VP8X");
    file[20] |= 0b1100;
    file.extend([kind, &(content.len() as u32).to_le_bytes(), content, &[0][..content.len() % 2]].concat());
    let length = file.len() as u32 - 8;
    file[4..8].copy_from_slice(&length.to_le_bytes());
    file
}

fn jpeg_with(segments: &[&[u8]]) -> Vec<u8> {
    let mut file = plain_file(Format::Jpeg);
    let to_app1 = |content: &&[u8]| [b"\xFF\xE1", &(content.len() as u16 + 2).to_be_bytes()[..], content].concat();
    file.splice(2..2, segments.iter().flat_map(to_app1));
    file
}

#[test]
fn a_png_is_turned_wherever_its_orientation_stands() {
    let chunks = [
        vec![png_chunk(b"eXIf", &exif(6)), png_chunk(b"eXIf", &prefixed_exif())],
        raw_profile("exif", &exif(6)),
        raw_profile("exif", &prefixed_exif()),
        raw_profile("APP1", &prefixed_exif()),
        raw_profile("xmp", XMP),
        png_texts("XML:com.adobe.xmp", XMP),
        png_texts("exif", &exif(6)),
    ];
    for chunk in chunks.concat() {
        assert_eq!(pngs_with(&chunk).map(is_turned), [true; 2], "{}", chunk.escape_ascii());
    }
    assert_eq!(pngs_with(&png_texts("Comment", XMP).concat()).map(is_turned), [false; 2]);
}

#[test]
fn a_webp_is_turned_wherever_its_orientation_stands() {
    assert!(is_turned(webp_with(b"EXIF", &exif(6))));
    assert!(is_turned(webp_with(b"EXIF", &prefixed_exif())));
    assert!(is_turned(webp_with(b"XMP ", XMP)));
    assert!(!is_turned(webp_with(b"EXIF", b"invalid")));
}

#[test]
fn a_jpeg_is_turned_wherever_its_orientation_stands() {
    assert!(is_turned(jpeg_with(&[&prefixed_exif()])));
    assert!(is_turned(jpeg_with(&[&prefixed_exif(), b"Exif\0\0the rest of a long block"])));
    assert!(is_turned(jpeg_with(&[&[XMP_PREFIX, XMP].concat()])));
}

#[test]
fn exif_takes_precedence_over_xmp() {
    let orientation = find_orientation([Block::Xmp(XMP.into()), Block::Exif(exif(1).into())]);
    assert_eq!(orientation, Orientation::NoTransforms);
}

#[test]
fn all_spellings_of_the_orientation_are_read() {
    let little_endian = b"II*\0\x08\0\0\0\x01\0\x12\x01\x03\0\x01\0\0\0\x06\0\0\0";
    let with_32_bits = b"MM\0*\0\0\0\x08\0\x01\x01\x12\0\x04\0\0\0\x01\0\0\0\x06";
    for tiff in [little_endian, with_32_bits] {
        assert_eq!(read_exif(tiff), Some(Orientation::Rotate90));
        assert!((0..20).all(|length| read_exif(&tiff[..length]).is_none()));
    }
    for xmp in ["tiff:Orientation='6'", "tiff:Orientation = \"6\"", "<tiff:Orientation>\r\n 6</tiff:Orientation>"] {
        assert_eq!(read_xmp(xmp.as_bytes()), Some(Orientation::Rotate90), "{xmp}");
    }
    assert_eq!(read_xmp(b"tiff:Orientation=\"65535\""), None);
}

#[test]
fn only_the_beginning_of_a_compressed_text_is_read() {
    let compressed = compress_to_vec_zlib(&[XMP, &vec![b' '; 2 * MAX_INFLATED_BYTES]].concat(), 1);
    let rest = [&[0], &compressed[..]].concat();
    let text = unpack_text(b"zTXt", &rest).unwrap();
    assert!(text.starts_with(XMP) && text.len() <= MAX_INFLATED_BYTES);
}
