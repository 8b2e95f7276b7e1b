//! Static files of functions, which gateways serve without a call.
//!
//! Knows: the archive of a version's files, which file or redirect answers a path, and what stays in memory.
//! Does not know: which files of a folder are published, routes and their filters, and where artifacts are stored.
mod archive; // the format of the artifact
mod archive_cache; // indexes and content in memory
mod archive_writer; // archives in a temporary file
mod assets; // finds and serves the files of all functions
mod compress; // Brotli and gzip
pub mod credentials; // files that may hold secrets, in sites and in packages
mod file_invoke; // files for calls that do not come through the gateway
mod file_response; // encodings, conditions and ranges
#[cfg(feature = "test-util")]
pub mod fuzzing; // entry points for fuzzing
mod hashed_name; // names that a bundler has given (pure)
mod header_rules; // `_headers`
mod ignore_list; // what a version leaves out
mod lookup; // path -> file or redirect (pure)
mod media_type; // what a file's name says about it
mod metrics;
mod options; // the settings of a site
mod other_versions; // which versions may answer for a missing file (pure)
mod pack; // files -> the archives that are not known yet
mod path_pattern; // paths with `*` and placeholders
mod prefetch; // downloads archives before their first request
mod redirect_rules; // `_redirects`
mod site; // an index, ready for lookups
mod split; // files -> parts (pure)
mod static_runtime; // `Runtime` for functions without code
#[cfg(test)]
mod tests;

pub use self::{
    archive_writer::WrittenArchive,
    assets::{Assets, AssetsDependencies, FileNames, FileRequest},
    compress::compress_brotli,
    file_invoke::{FileInvoke, forwarded_prefix},
    file_response::accepts_encoding,
    hashed_name::is_built_code,
    ignore_list::{IgnoreFile, IgnoreList},
    lookup::Requester,
    media_type::is_code,
    options::{HtmlHandling, NotFound, SiteOptions},
    pack::{
        ContentHash, KnownArchives, MAX_FILES, MAX_SITE_BYTES, PackError, PackedSite, SitePlan, SiteSource, SourceFile,
    },
    site::RuleError,
    split::split_within,
    static_runtime::StaticRuntime,
};
