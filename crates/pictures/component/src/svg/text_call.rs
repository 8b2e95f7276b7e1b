//! A call that only sets the text of a document. It never gets a photo, so its instance may serve further calls, and
//! keeps its fonts for them. The call that draws the document gets the reply in place of the fonts.

use std::{cell::RefCell, collections::VecDeque};

use serde::{Deserialize, Serialize};

use super::{
    MAX_NODES, encoding, parse_xml,
    text::{Bitmaps, Fonts, Typeset, rewrite_alone},
};
use crate::{
    error::{Error, Result},
    http::{Body, to_prefixed_json},
    request::Request,
};

/// The functions of a namespace share the instance.
const KEPT_FONT_LISTS: usize = 3;

thread_local! {
    /// By their names, the newest first.
    static KEPT_FONTS: RefCell<VecDeque<(String, Fonts)>> = RefCell::default();
}

/// The JSON text of the reply. Its files are the document and the bitmaps.
#[derive(Serialize, Deserialize)]
struct Description {
    document: usize,
    bitmaps: Vec<usize>,
    missing: Vec<char>,
}

/// Returns the reply's envelope.
pub fn set_text(body: &mut Body, request: &Request, fonts_name: &str) -> Result<Vec<u8>> {
    let text = encoding::decode(body.read(request.source)?)?;
    let Typeset { document, bitmaps, missing } = KEPT_FONTS.with_borrow_mut(|kept| {
        if request.fonts.as_ref().is_some_and(|fonts| !fonts.is_empty()) {
            kept.retain(|(name, _)| name != fonts_name);
            kept.truncate(KEPT_FONT_LISTS - 1);
            kept.push_front((fonts_name.to_owned(), read_fonts(body, request)?));
        }
        let (_, fonts) = kept.iter().find(|(name, _)| name == fonts_name).ok_or_else(Error::needs_fonts)?;
        rewrite_alone(&parse_xml(&text, MAX_NODES)?, fonts)
    })?;

    let lengths = bitmaps.0.iter().map(Vec::len).collect();
    let mut reply = to_prefixed_json(&Description { document: document.len(), bitmaps: lengths, missing });
    reply.extend_from_slice(document.as_bytes());
    bitmaps.0.iter().for_each(|file| reply.extend_from_slice(file));
    Ok(reply)
}

pub fn read_fonts(body: &mut Body, request: &Request) -> Result<Fonts> {
    let files = request.fonts.iter().flatten().map(|length| body.read(*length)).collect::<Result<_>>()?;
    Fonts::new(files, request.language.clone())
}

/// Reads the reply of [`set_text`].
pub fn read_typeset(body: &mut Body) -> Result<Typeset> {
    let Description { document, bitmaps, missing } = body.read_json()?;
    let document = String::from_utf8(body.read(document)?).map_err(Error::damaged)?;
    let bitmaps = Bitmaps(bitmaps.into_iter().map(|length| body.read(length)).collect::<Result<_>>()?);
    Ok(Typeset { document, bitmaps, missing })
}
