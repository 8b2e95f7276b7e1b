//! Resizes and renders the pictures of functions: `/cdn-cgi/image/` and `env.IMAGES`.
//!
//! Knows: the options of pictures, what identifies a source, which variants it may have, and where results are kept.
//! Does not know: routes and their filters, which node owns a source, and pixels, which only `component` handles.
//!
//! [`PictureService`] runs where a request arrives, and sends a job to the [`PictureHost`] of the node that owns the
//! source's digest. `docs/internals/design/pictures.md` has the reasons.
mod card; // an SVG with the pictures that it embeds
mod component; // the built-in component, and its messages
mod error;
mod field_hash; // the keys of sources, results and fonts
mod fonts; // a function's fonts, from its static files
#[cfg(feature = "test-util")]
pub mod fuzzing; // entry points for fuzzing
mod host; // the owner of a source: makes each result once
mod job; // what the service asks of a host
mod metrics;
mod options; // what a result shall look like (pure)
mod picture_url; // the parts of /cdn-cgi/image/OPTIONS/SOURCE (pure)
mod qr_code;
mod service; // answers URLs and the binding
mod source; // reads sources within a memory budget
mod store; // results on disk

pub use self::{
    component::{COMPONENT_NAME, TEXT_NAME, component_spec, text_spec, write_component},
    fonts::{FontFiles, FontLibrary},
    host::{HostDependencies, PictureHost},
    picture_url::PictureUrl,
    service::{PictureService, ServiceDependencies, Site, UrlRequest},
    source::SourceReader,
    store::ResultStore,
};
