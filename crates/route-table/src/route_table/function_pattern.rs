//! The paths of a route as its function sees them: after `rewrite`, and in the other spellings that servers accept.

use onrush_filters::RewrittenPaths;
use onrush_types::{PathSegment, RouteSpec};

use crate::path_readings::{fold_path, remove_index_file};

/// A pattern of paths that reach a function through a route.
pub(crate) struct FunctionPattern {
    /// In the normal form in which routes are matched.
    exact: Vec<Segment>,
    /// Decoded and in lower case. Unless it ends with a rest, it ends with an empty segment, whether the path has a
    /// final slash or not.
    folded: Vec<Segment>,
    /// Of two patterns that match a path, the one with the greater rank is more specific.
    pub(crate) rank: Vec<Specificity>,
    /// Whether it is a result of `rewrite`.
    pub(crate) is_rewritten: bool,
    /// Whether only some servers serve it like the route's path, such as `/a/` for `/a/index.html`.
    pub(crate) is_alias: bool,
}

/// How specific a segment is, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Specificity {
    Rest,
    RestWithText,
    Parameter,
    ParameterWithText,
    End,
    Literal,
}

enum Segment {
    Literal(String),
    Parameter(Affixes),
    Rest(Affixes),
}

/// The text that `rewrite` puts around a parameter.
struct Affixes {
    prefix: String,
    suffix: String,
}

impl FunctionPattern {
    /// The patterns of a route with this path.
    pub(super) fn for_route(path: &str, rewritten: &RewrittenPaths) -> Vec<Self> {
        let own = rewritten.keeps_some.then_some((path, false));
        let mut patterns = Vec::new();
        for (text, is_rewritten) in rewritten.pattern.as_deref().map(|text| (text, true)).into_iter().chain(own) {
            let text = RouteSpec::normal_path(text);
            patterns.push(Self::new(&text, is_rewritten, false));
            patterns.extend(find_aliases(&text).map(|alias| Self::new(&alias, is_rewritten, true)));
        }
        patterns
    }

    fn new(text: &str, is_rewritten: bool, is_alias: bool) -> Self {
        let mut folded = parse(text.trim_end_matches('/'), |text| fold_path(text).into_owned());
        if !matches!(folded.last(), Some(Segment::Rest(_))) {
            folded.push(Segment::Literal(String::new()));
        }
        let rank = folded.iter().map(Segment::specificity).collect();
        Self { exact: parse(text, str::to_owned), folded, rank, is_rewritten, is_alias }
    }

    /// Whether a path in normal form matches, as the gateway matches routes.
    pub(crate) fn matches_exactly(&self, path: &str) -> bool {
        !self.is_alias && matches(&self.exact, path.strip_prefix('/'), false)
    }

    /// Whether a folded path without a final slash matches.
    pub(super) fn matches_folded(&self, path: &str) -> bool {
        matches(&self.folded, path.strip_prefix('/'), true)
    }

    /// The number of segments before `{*name}`, or of all segments.
    pub(crate) fn fixed_depth(&self) -> usize {
        self.folded.len().saturating_sub(1)
    }

    /// The folded segments, as keys of a tree.
    pub(super) fn keys(&self) -> impl Iterator<Item = PathSegment<'_>> {
        self.folded.iter().map(|segment| match segment {
            Segment::Literal(text) => PathSegment::Literal(text),
            Segment::Parameter(_) => PathSegment::Parameter(""),
            Segment::Rest(_) => PathSegment::Rest(""),
        })
    }
}

/// Other patterns under which servers serve the same handler.
fn find_aliases(text: &str) -> impl Iterator<Item = String> {
    // PHP runs a script, or sends a file, for all paths below it.
    let name = text.rsplit_once('/').map_or(text, |(_, name)| name);
    let is_file = name.rsplit_once('.').is_some_and(|(stem, extension)| {
        !stem.is_empty() && extension.starts_with(|first: char| first.is_ascii_alphabetic())
    });
    let below_file = (is_file && !text.contains("{*")).then(|| format!("{text}/{{*rest}}"));
    let with_decoded_slashes = text.contains("%2F").then(|| text.replace("%2F", "/"));
    [below_file, with_decoded_slashes, remove_index_file(text)].into_iter().flatten()
}

/// Parses a pattern whose parameters may have text around them. `convert` is applied to all text.
fn parse(pattern: &str, convert: impl Fn(&str) -> String) -> Vec<Segment> {
    let affixes = |text: &str| Affixes {
        prefix: convert(text.split_once('{').map_or("", |(prefix, _)| prefix)),
        suffix: convert(text.rsplit_once('}').map_or("", |(_, suffix)| suffix)),
    };
    let mut segments = Vec::new();
    let mut remaining = pattern.strip_prefix('/');
    while let Some(text) = remaining {
        let (first, after) = split_segment(text);
        if first.contains("{*") {
            segments.push(Segment::Rest(affixes(text)));
            break;
        }
        segments.push(if first.contains('{') {
            Segment::Parameter(affixes(first))
        } else {
            Segment::Literal(convert(first))
        });
        remaining = after;
    }
    segments
}

fn split_segment(text: &str) -> (&str, Option<&str>) {
    text.split_once('/').map_or((text, None), |(first, after)| (first, Some(after)))
}

/// Whether the text behind a path's first slash matches. With `adds_final_slash`, it is matched as if it had one.
fn matches(pattern: &[Segment], mut remaining: Option<&str>, mut adds_final_slash: bool) -> bool {
    for segment in pattern {
        let Some(text) = remaining.or_else(|| std::mem::take(&mut adds_final_slash).then_some("")) else {
            return false;
        };
        let (first, after) = split_segment(text);
        match segment {
            Segment::Literal(literal) if literal == first => {}
            Segment::Parameter(affixes) if !first.is_empty() && affixes.surround(first) => {}
            Segment::Rest(affixes) => return affixes.surround(text),
            Segment::Literal(_) | Segment::Parameter(_) => return false,
        }
        remaining = after;
    }
    remaining.is_none()
}

impl Segment {
    fn specificity(&self) -> Specificity {
        match self {
            Self::Literal(text) if text.is_empty() => Specificity::End,
            Self::Literal(_) => Specificity::Literal,
            Self::Parameter(affixes) if affixes.is_empty() => Specificity::Parameter,
            Self::Parameter(_) => Specificity::ParameterWithText,
            Self::Rest(affixes) if affixes.is_empty() => Specificity::Rest,
            Self::Rest(_) => Specificity::RestWithText,
        }
    }
}

impl Affixes {
    fn is_empty(&self) -> bool {
        self.prefix.is_empty() && self.suffix.is_empty()
    }

    fn surround(&self, text: &str) -> bool {
        text.starts_with(&self.prefix) && text.ends_with(&self.suffix)
    }
}
