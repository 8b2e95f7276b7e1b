use super::*;
use crate::picture::{
    self, Compression, Format, MAX_PIXELS, Picture,
    test_files::{assert_shows_pattern, sample},
};

fn read(name: &str) -> Picture {
    picture::decode(sample(name), MAX_PIXELS).unwrap_or_else(|error| panic!("{name}: {error}"))
}

#[test]
fn each_coding_is_read_and_becomes_jpeg() {
    for name in ["plain.heic", "10-bit.heic", "tiles.heic", "plain.avif", "10-bit.avif", "limited-range.avif"] {
        let picture = read(name);
        assert_shows_pattern(&picture.pixels, name);
        assert_eq!((picture.format, picture.compression), (Format::Jpeg, Compression::Lossy), "{name}");
    }
}

#[test]
fn range_and_matrix_may_stand_in_the_coded_data_alone() {
    for name in ["profile.heic", "profile-limited-range.heic"] {
        let file = sample(name);
        assert!(!file.windows(4).any(|word| word == b"nclx"), "{name}");
        let picture = read(name);
        assert_shows_pattern(&picture.pixels, name);
        assert!(picture.profile.icc().is_some(), "{name}");
    }
}

#[test]
fn turns_and_reflections_are_applied_once() {
    for name in ["orientation-2.heic", "orientation-6.heic", "orientation-5.avif", "orientation-8.avif"] {
        assert_shows_pattern(&read(name).pixels, name);
    }
}

#[test]
fn a_transparent_picture_becomes_png() {
    for name in ["alpha.heic", "alpha.avif", "premultiplied.avif"] {
        let picture = read(name);
        assert_shows_pattern(&picture.pixels, name);
        assert!(picture.pixels.pixels().all(|pixel| pixel[3].abs_diff(160) <= 2), "{name}");
        assert_eq!(picture.format, Format::Png, "{name}");
    }
}

#[test]
fn a_truncated_file_is_damaged() {
    for name in ["tiles.heic", "alpha.avif"] {
        let file = sample(name);
        for length in [file.len() / 8, file.len() / 2, file.len() - 1] {
            let error = decode(&file[..length], MAX_PIXELS).err();
            assert!(matches!(error, Some(Error::Damaged(_))), "{name} with {length} bytes: {error:?}");
        }
    }
}

#[test]
fn a_changed_byte_does_not_crash_the_decoders() {
    for name in ["plain.heic", "plain.avif"] {
        let file = sample(name);
        let with_fault_at = |offset: usize| {
            let mut damaged = file.clone();
            damaged[offset] ^= 0x5A;
            decode(&damaged, 100 * 100)
        };
        assert!((0..file.len()).step_by(11).filter_map(|offset| with_fault_at(offset).err()).count() > 10, "{name}");
    }
}

#[test]
fn full_chroma_in_hevc_is_refused_with_advice() {
    let error = decode(&sample("full-chroma.heic"), MAX_PIXELS).err().unwrap().to_string();
    assert!(error.contains("4:4:4") && error.contains("export it as JPEG"), "{error}");
}

#[test]
fn a_large_picture_is_refused_even_if_its_container_claims_a_small_one() {
    for name in ["plain.heic", "plain.avif"] {
        let mut file = sample(name);
        assert!(matches!(decode(&file, 100), Err(Error::TooLarge(_))), "{name}");
        let size = file.windows(4).position(|word| word == b"ispe").unwrap() + 8;
        file[size..size + 8].copy_from_slice(&[0, 0, 0, 8, 0, 0, 0, 8]);
        assert!(decode(&file, 100).is_err(), "{name}");
    }
}

#[test]
fn sequences_and_videos_are_refused() {
    let with_brands = |brands: &[u8]| picture::decode([b"\0\0\0\x14ftyp", brands].concat(), MAX_PIXELS).err();
    assert!(matches!(with_brands(b"avis\0\0\0\0avif"), Some(Error::Animation)));
    assert!(matches!(with_brands(b"isom\0\0\0\0mp42"), Some(Error::Unsupported(name)) if name.contains("video")));
}
