//! The settings of a site. They are part of its archive.

use serde::{Deserialize, Serialize};

/// How the files of a version are served.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
pub struct SiteOptions {
    /// What a path without a file gets. Default: the 404 page if the function has no code, else none.
    pub not_found: Option<NotFound>,
    /// The addresses of HTML files.
    pub html_handling: HtmlHandling,
    /// Patterns of paths that go to the function even if a file exists. `!` marks an exception.
    pub function_first: Vec<String>,
    /// Whether the function also gets a browser's navigation to a path without a file, in place of `not_found`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub function_gets_navigations: bool,
}

/// What a path without a file gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NotFound {
    /// `/index.html`, with status 200.
    SinglePageApplication,
    /// The nearest `404.html`, with status 404.
    #[serde(rename = "404-page")]
    Page,
    /// The function, or an empty 404 if it has no code.
    None,
}

/// The address of an HTML file. Its other names redirect there.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HtmlHandling {
    /// `/a` for `a.html`, and `/a/` for `a/index.html`.
    #[default]
    AutoTrailingSlash,
    /// `/a/` for both.
    ForceTrailingSlash,
    /// `/a` for both.
    DropTrailingSlash,
    /// Only the file's own path.
    None,
}
