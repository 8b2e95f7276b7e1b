//! Which file or redirect of a site answers a path. Pure.

use std::borrow::Cow;

use http::{HeaderMap, StatusCode};
use onrush_invoke::headers::is_navigation;
use onrush_types::{FunctionSpec, RuntimeKind};

use crate::{
    HtmlHandling, NotFound,
    media_type::file_kind,
    path_pattern::{decode_path, encode_path},
    redirect_rules::Redirect,
    site::{Site, SiteFile},
};

/// How many folders above a path are searched for its 404 page, before the site's root.
const MAX_FOLDER_DEPTH: usize = 16;

/// Browsers give up after this many redirects.
const MAX_REDIRECTS: usize = 20;

/// The sender of a request for a file. It decides what happens if there is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requester {
    /// A client of a function with code, which gets the requests that no file answers.
    ClientOfCode,
    /// A client of a function that has only files.
    ClientOfFiles,
    /// The function itself, as with `env.ASSETS`.
    Function,
}

impl Requester {
    /// A client of a version with this spec.
    pub fn client_of(spec: &FunctionSpec) -> Self {
        if spec.runtime == RuntimeKind::Static { Self::ClientOfFiles } else { Self::ClientOfCode }
    }
}

/// What a site has for a path.
#[derive(Debug)]
pub(crate) enum Lookup<'s> {
    /// The path is the file's address.
    File(&'s SiteFile),
    /// The path is another name of the file at this encoded address.
    Moved(&'s SiteFile, String),
    /// A rule with status 200 leads to this file.
    Rewritten(&'s SiteFile),
    Redirect(Redirect<'s>),
    Missing,
}

impl Site {
    /// `path` is decoded.
    pub(crate) fn look_up(&self, path: &str) -> Lookup<'_> {
        let rule = self.redirects.find(path);
        let file = self.find_file(path);
        match (rule, file) {
            (Some(rule), _) if rule.status != StatusCode::OK => Lookup::Redirect(rule),
            (_, Some(file)) => {
                let address = self.address_of(file);
                // `a.html` and `a/index.html` can have one address. Then the other names serve the second file.
                let is_moved = address != path && self.find_file(&address).is_some_and(|it| it.path == file.path);
                if is_moved { Lookup::Moved(file, encode_path(&address).into_owned()) } else { Lookup::File(file) }
            }
            // After the files, so that `/* /index.html 200` does not replace the scripts of that page.
            (Some(rule), None) => self.find_rewritten(&rule.url).map_or(Lookup::Missing, Lookup::Rewritten),
            (None, None) => Lookup::Missing,
        }
    }

    /// The file at the destination of a rule.
    pub(crate) fn find_rewritten(&self, url: &str) -> Option<&SiteFile> {
        self.find_file(&decode_path(url.split(['?', '#']).next()?)?)
    }

    /// Whether a browser that follows the redirects from this URL never gets a response.
    pub(crate) fn redirects_endlessly(&self, url: &str) -> bool {
        let mut urls = std::iter::successors(Some(url.to_owned()), |url| self.find_location(url));
        urls.nth(MAX_REDIRECTS).is_some()
    }

    fn find_location(&self, url: &str) -> Option<String> {
        let path = decode_path(url.split(['?', '#']).next()?).filter(|path| !self.is_function_first(path))?;
        match self.look_up(&path) {
            Lookup::Redirect(rule) if rule.url.starts_with('/') => Some(rule.url.into_owned()),
            Lookup::Moved(_, address) => Some(address),
            _ => None,
        }
    }

    /// The file that has this path as one of its names.
    pub(crate) fn find_file(&self, path: &str) -> Option<&SiteFile> {
        let exact = self.file(path);
        if exact.is_some() || self.options.html_handling == HtmlHandling::None {
            return exact;
        }
        let folder = ["/", "/index", "/index.html"].iter().find_map(|end| path.strip_suffix(end));
        let (stem, endings) = match folder {
            Some(folder) => (folder, ["/index.html", ".html"]),
            None => (path.trim_suffix(".html"), [".html", "/index.html"]),
        };
        endings.iter().find_map(|ending| self.file(&[stem, ending].concat()))
    }

    /// The decoded path under which a file is served.
    pub(crate) fn address_of<'f>(&self, file: &'f SiteFile) -> Cow<'f, str> {
        let path = file.path.as_str();
        let folder = path.strip_suffix("index.html").filter(|folder| folder.ends_with('/'));
        match (self.options.html_handling, folder, path.strip_suffix(".html")) {
            (HtmlHandling::None, ..) | (_, _, None) => path.into(),
            (HtmlHandling::DropTrailingSlash, Some(folder), _) if folder != "/" => folder.trim_end_matches('/').into(),
            (_, Some(folder), _) => folder.into(),
            (HtmlHandling::ForceTrailingSlash, None, Some(stem)) => format!("{stem}/").into(),
            (_, None, Some(stem)) => stem.into(),
        }
    }

    /// The page for a path without a file, with its status.
    pub(crate) fn find_fallback(
        &self,
        path: &str,
        requester: Requester,
        headers: &HeaderMap,
    ) -> Option<(&SiteFile, StatusCode)> {
        let has_code = requester == Requester::ClientOfCode;
        let default = if requester == Requester::ClientOfFiles { NotFound::Page } else { NotFound::None };
        // Without `function-first`, any path may be the function's, and only navigations are known not to be.
        let may_be_call = has_code && self.options.function_first.is_empty();
        match self.options.not_found.unwrap_or(default) {
            NotFound::None => None,
            _ if may_be_call && (self.options.function_gets_navigations || !is_navigation(headers)) => None,
            NotFound::Page => {
                let mut folders = path.rmatch_indices('/').map(|(slash, _)| &path[..slash]).take(MAX_FOLDER_DEPTH);
                let page = folders.find_map(|folder| self.file(&format!("{folder}/404.html")));
                Some((page.or_else(|| self.file("/404.html"))?, StatusCode::NOT_FOUND))
            }
            NotFound::SinglePageApplication => {
                may_be_page(path, headers).then_some((self.file("/index.html")?, StatusCode::OK))
            }
        }
    }
}

/// Whether a page is a sensible response. In place of a script or a picture, it would hide that the file is missing.
pub(crate) fn may_be_page(path: &str, headers: &HeaderMap) -> bool {
    file_kind(path).is_none() || is_navigation(headers)
}
