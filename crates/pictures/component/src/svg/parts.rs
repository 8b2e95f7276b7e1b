//! The pictures that come beside a document. They are transformed in the same call, and never encoded in between.

use super::{photos::Photos, recognize};
use crate::{
    error::Result,
    http::Body,
    render::Plan,
    request::Part,
    source::{Decoded, read_header},
};

/// For each part its file, or the name under which [`Photos`] has its pixels.
pub struct Parts(Vec<Vec<u8>>);

impl Parts {
    pub fn read(body: &mut Body, parts: Vec<Part>, photos: &mut Photos) -> Result<Self> {
        let read = |(index, Part { length, output })| {
            let file = body.read(length)?;
            let Some(output) = output else { return Ok(file) };
            let header = read_header(&file)?;
            let plan = Plan::new(output, Some(&header), header.size())?;
            let decoded = Decoded::new(&file, header, plan.scale(header.size()))?;
            drop(file);
            let name = format!("pixels of part {index}").into_bytes();
            photos.add_pixels(&name, plan.render_pixels(&decoded)?);
            Ok(name)
        };
        parts.into_iter().enumerate().map(read).collect::<Result<_>>().map(Self)
    }

    /// Gives each SVG a layer of its own size. The renderer would blend one that is as large as the canvas.
    pub fn style_sheet(&self) -> Option<String> {
        let drawings = self.0.iter().enumerate().filter(|(_, file)| recognize(file));
        let rules = drawings.map(|(index, _)| format!("image[href='part:{index}'] {{ isolation: isolate }}"));
        Some(rules.collect::<String>()).filter(|rules| !rules.is_empty())
    }

    pub fn get(&self, href: &str) -> Option<&[u8]> {
        Some(self.0.get(href.trim().strip_prefix("part:")?.parse::<usize>().ok()?)?)
    }
}
