//! Turns the binding's template into the card that its owner draws.
//!
//! A visitor's own photo goes into the card's call as it is. A picture that this node has embedded before, such as a
//! background, is transformed by a job of its own, whose result all cards share.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use futures::future::try_join_all;
use onrush_types::Feature;

use super::{Caller, PictureService};
use crate::{
    card::{Card, Part, Template, TemplatePicture},
    error::PictureError,
    options::Output,
    source::SourceId,
};

/// A call has memory for the largest results of this many photos.
const MAX_INLINE_PHOTOS: usize = 2;

impl PictureService {
    pub(super) async fn write_card(&self, caller: &Caller<'_>, template: Template) -> Result<Bytes, PictureError> {
        // An older owner reads only documents.
        let has_parts = self.deps.catalog.borrow().level().supports(Feature::Cards);
        let (mut urls, mut parts, mut inline_photos) = (Vec::new(), Vec::new(), 0);
        for (index, TemplatePicture { transforms, file, .. }) in template.pictures.iter().enumerate() {
            let source = SourceId::of(file).await?;
            let output = Output::embedded(transforms, source.is_svg)?;
            let is_new = !source.is_svg && self.embedded.entry(source.digest).or_insert(()).is_fresh();
            let is_inline = has_parts && is_new && inline_photos < MAX_INLINE_PHOTOS;
            inline_photos += usize::from(is_inline);
            urls.push(format!("part:{index}"));
            parts.push(async move {
                Ok::<_, PictureError>(match (is_inline, source.is_svg && transforms.is_empty()) {
                    (true, _) => Part::new(file.clone(), Some(output)),
                    (false, true) => Part::new(file.clone(), None),
                    (false, false) => {
                        Part::new(self.find_for_code(caller, source, Some(output), file.clone()).await?.content, None)
                    }
                })
            });
        }
        let parts = try_join_all(parts).await?;
        if has_parts {
            return Ok(Card { document: template.write(&urls), parts }.write()?);
        }
        // The component recognises a file by its content.
        let to_url = |part: &Part| format!("data:text/plain;base64,{}", BASE64_STANDARD.encode(&part.file));
        Ok(template.write(&parts.iter().map(to_url).collect::<Vec<_>>()))
    }
}
