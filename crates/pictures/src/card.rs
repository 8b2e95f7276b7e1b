//! A card: an SVG with the pictures that it embeds as files beside it, so that one call can make it. Pure.
//!
//! It travels as a line of JSON and the files that this describes: from the binding as a [`Template`], and to its owner
//! as a [`Card`].

use bytes::Bytes;
use onrush_invoke::InvokeError;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    error::{Refusal, internal},
    options::Output,
};

/// The `content-type` of a [`Template`].
pub(crate) const TEMPLATE_TYPE: &str = "application/vnd.onrush.card";

/// No SVG begins like this.
const SIGNATURE: &[u8] = b"\x89onrush card";

/// What the binding's `svg` has made.
#[derive(Deserialize)]
pub(crate) struct Template {
    pub(crate) markup: Vec<Markup>,
    pub(crate) pictures: Vec<TemplatePicture>,
}

#[derive(Deserialize)]
#[serde(untagged)]
pub(crate) enum Markup {
    Text(String),
    /// The URL of the picture with this index.
    Picture(usize),
}

#[derive(Deserialize)]
pub(crate) struct TemplatePicture {
    length: usize,
    /// As in a path; empty without transforms.
    pub(crate) transforms: String,
    #[serde(skip)]
    pub(crate) file: Bytes,
}

/// The document shows the first part as `part:0`.
pub(crate) struct Card {
    pub(crate) document: Bytes,
    pub(crate) parts: Vec<Part>,
}

/// In the form that the component reads.
#[derive(Serialize, Deserialize)]
pub(crate) struct Part {
    length: usize,
    /// `None` embeds the file as it is.
    pub(crate) output: Option<Output>,
    #[serde(skip)]
    pub(crate) file: Bytes,
}

impl Template {
    pub(crate) fn read(mut content: Bytes) -> Result<Self, Refusal> {
        let mut read = || {
            let mut template: Self = take_line(&mut content)?;
            for picture in &mut template.pictures {
                picture.file = take(&mut content, picture.length)?;
            }
            Some(template)
        };
        read().ok_or_else(|| Refusal::not_a_picture("the card is incomplete"))
    }

    /// The document, with these URLs for its pictures.
    pub(crate) fn write(&self, urls: &[String]) -> Bytes {
        let texts = self.markup.iter().map(|markup| match markup {
            Markup::Text(text) => text.as_str(),
            Markup::Picture(index) => urls.get(*index).map_or("", String::as_str),
        });
        texts.collect::<String>().into()
    }
}

impl Part {
    pub(crate) const fn new(file: Bytes, output: Option<Output>) -> Self {
        Self { length: file.len(), output, file }
    }
}

impl Card {
    /// Any other source is a document without parts.
    pub(crate) fn read(source: Bytes) -> Self {
        let read = |mut rest: Bytes| {
            take(&mut rest, SIGNATURE.len()).filter(|start| start == SIGNATURE)?;
            let mut parts: Vec<Part> = take_line(&mut rest)?;
            for part in &mut parts {
                part.file = take(&mut rest, part.length)?;
            }
            Some(Self { document: rest, parts })
        };
        read(source.clone()).unwrap_or(Self { document: source, parts: Vec::new() })
    }

    pub(crate) fn write(&self) -> Result<Bytes, InvokeError> {
        let line = serde_json::to_vec(&self.parts).map_err(internal)?;
        let files = self.parts.iter().map(|part| &part.file[..]);
        let pieces = [SIGNATURE, &line, b"\n"].into_iter().chain(files).chain([&self.document[..]]);
        Ok(pieces.collect::<Vec<_>>().concat().into())
    }

    /// Whether all text is in the document, and no photo is. Only then may an instance that is reused set the text.
    pub(crate) fn has_separate_text(&self) -> bool {
        let is_plain = |file: &[u8], words: &[&[u8]]| {
            let has = |word: &&[u8]| file.windows(word.len()).any(|found| found.eq_ignore_ascii_case(word));
            !file.contains(&0) && !words.iter().any(has)
        };
        let mut drawings = self.parts.iter().filter(|part| crate::source::is_svg(&part.file));
        is_plain(&self.document, &[b"data:"]) && drawings.all(|part| is_plain(&part.file, &[b"data:", b"text"]))
    }
}

fn take(rest: &mut Bytes, length: usize) -> Option<Bytes> {
    (length <= rest.len()).then(|| rest.split_to(length))
}

fn take_line<T: DeserializeOwned>(rest: &mut Bytes) -> Option<T> {
    let length = rest.iter().position(|byte| *byte == b'\n')? + 1;
    serde_json::from_slice(&rest.split_to(length)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn card(document: &'static str, part: &'static [u8]) -> Card {
        Card { document: document.into(), parts: vec![Part::new(part.into(), None)] }
    }

    #[test]
    fn a_card_arrives_with_its_parts_and_a_cut_one_has_none() {
        let written = card("<svg/>", b"\xFF\n\xD8").write().unwrap();
        let Card { document, parts } = Card::read(written.clone());
        assert_eq!((&document[..], &parts[0].file[..]), (&b"<svg/>"[..], &b"\xFF\n\xD8"[..]));
        assert!((0..written.len() - 6).all(|length| Card::read(written.slice(..length)).parts.is_empty()));
    }

    #[test]
    fn no_photo_reaches_the_instance_that_sets_text() {
        assert!(card("<svg><text/><image href='part:0'/></svg>", b"\xFF\xD8 text").has_separate_text());
        assert!(!card("<svg><image href='DATA:image/png;base64,'/></svg>", b"\xFF\xD8").has_separate_text());
        assert!(!card("<\0s\0v\0g\0", b"\xFF\xD8").has_separate_text());
        assert!(!card("<svg/>", b"<svg><text/></svg>").has_separate_text());
    }
}
