//! Routes: which requests, by host, path and method, go to which function, and through which filters.

use std::fmt;

use serde::{Deserialize, Serialize};

mod check;
mod path;

pub use self::{
    check::route_host_problem,
    path::{PathSegment, RESERVED_PATHS, segments},
};
use crate::{FunctionName, Label, Qualifier};

/// The methods that a route may match.
pub const ROUTE_METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];

/// A route's full name; written `name.namespace`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RouteName {
    /// The namespace: the tenant that owns the route.
    pub namespace: Label,
    /// The name within the namespace.
    pub name: Label,
}

impl RouteName {
    /// A name from its parts.
    pub fn new(namespace: Label, name: Label) -> Self {
        Self { namespace, name }
    }
}

impl fmt::Display for RouteName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.name, self.namespace)
    }
}

/// A filter on a route with its parameters. Parameters are an opaque JSON object here, which only `onrush-filters`
/// interprets, so that a node can store filters that only newer builds know.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteFilter {
    /// The filter's name, such as `rate-limit`.
    #[serde(rename = "use")]
    pub filter: String,
    /// The parameters.
    #[serde(flatten)]
    pub parameters: serde_json::Map<String, serde_json::Value>,
}

/// The definition of a route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RouteSpec {
    /// `example.com`, or `*.example.com` for one more label; none matches every host. Lower case, without a port.
    #[serde(default)]
    pub host: Option<String>,
    /// `/thumb/{size}/{*rest}`: `{name}` matches one segment, `{*name}` the rest, which may be empty.
    ///
    /// A parameter is a whole segment. Everything else is compared byte by byte with the normalized request path:
    /// percent-encoding only where a character needs it, in upper case, and neither `.` nor `..`.
    pub path: String,
    /// `GET`, `POST`...; empty matches every method.
    #[serde(default)]
    pub methods: Vec<String>,
    /// The function, in the route's namespace.
    pub function: Label,
    /// Which version of it.
    #[serde(default, with = "qualifier")]
    pub qualifier: Qualifier,
    /// The filters. They run in the fixed order of `onrush-filters`, not in the order of this list.
    #[serde(default)]
    pub filters: Vec<RouteFilter>,
}

/// One invalid field of a route.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {why}")]
pub struct RouteProblem {
    /// The field as the manifest spells it, such as `path` or `methods[1]`.
    pub place: String,
    /// What is wrong and what is allowed.
    pub why: String,
}

/// Why two routes cannot exist at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteConflict {
    /// Some requests match both, and neither is more specific.
    SameRequests,
    /// One has `{name}` where the other has `{*name}`: a path tree cannot store both at one position.
    ParameterOrRest,
}

impl fmt::Display for RouteConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SameRequests => "both would take the same requests",
            Self::ParameterOrRest => "one has {name} where the other has {*name}, and only one of the two can be there",
        })
    }
}

impl RouteSpec {
    /// The path of a route that is given only a host: the whole site.
    pub const WHOLE_SITE: &str = "/{*rest}";

    /// The function of a route in this namespace.
    pub fn target(&self, namespace: &Label) -> FunctionName {
        FunctionName::new(namespace.clone(), self.function.clone())
    }

    /// Why this route and another one conflict; none if both can exist. Both must be valid.
    ///
    /// Different hosts never conflict: an exact host precedes `*.`, which precedes a route without a host. Of
    /// different paths the more specific one wins: a literal segment precedes `{name}`, which precedes `{*name}`.
    pub fn conflict_with(&self, other: &Self) -> Option<RouteConflict> {
        if self.host != other.host || differ_in_literals(self.path.as_bytes(), other.path.as_bytes()) {
            return None;
        }
        let shared = self.methods.is_empty()
            || other.methods.is_empty()
            || self.methods.iter().any(|method| other.methods.contains(method));
        let mut own = segments(&self.path);
        let mut theirs = segments(&other.path);
        loop {
            match (own.next(), theirs.next()) {
                (None, None) => return shared.then_some(RouteConflict::SameRequests),
                (Some(PathSegment::Literal(a)), Some(PathSegment::Literal(b))) if a == b => {}
                (Some(PathSegment::Parameter(_)), Some(PathSegment::Parameter(_)))
                | (Some(PathSegment::Rest(_)), Some(PathSegment::Rest(_))) => {}
                (Some(PathSegment::Parameter(_)), Some(PathSegment::Rest(_)))
                | (Some(PathSegment::Rest(_)), Some(PathSegment::Parameter(_))) => {
                    return Some(RouteConflict::ParameterOrRest);
                }
                (Some(_), Some(_)) | (Some(_), None) | (None, Some(_)) => return None,
            }
        }
    }
}

/// Whether the first difference of two paths is between two literal segments. True for most pairs, and a new route is
/// compared with all others, so this check comes before the comparison by segments.
fn differ_in_literals(one: &[u8], other: &[u8]) -> bool {
    let same = one.iter().zip(other).take_while(|(one, other)| one == other).count();
    let segment = one[..same].iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
    let is_literal = |path: &[u8]| same < path.len() && path.get(segment) != Some(&b'{');
    is_literal(one) && is_literal(other)
}

mod qualifier {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    use crate::Qualifier;

    pub(super) fn serialize<S: Serializer>(qualifier: &Qualifier, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(qualifier)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Qualifier, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests;
