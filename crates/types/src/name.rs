//! Function names and references to functions: `name[.namespace][@qualifier]`.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{Label, LabelError, VersionNumber};

/// The namespace of names that do not contain one.
pub const DEFAULT_NAMESPACE: &str = "default";

/// The namespace whose secrets are the cluster's ACME account and certificates. No client may use it.
pub const ACME_NAMESPACE: &str = "onrush-acme";

/// The key-value store in that namespace with the usage of functions. It exists from cluster version 11 on.
pub const USAGE_STORE: &str = "usage";

/// A function's full name; written `name.namespace`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FunctionName {
    /// The namespace: the tenant that owns the function.
    pub namespace: Label,
    /// The name within the namespace.
    pub name: Label,
}

impl FunctionName {
    /// A name from its parts.
    pub fn new(namespace: Label, name: Label) -> Self {
        Self { namespace, name }
    }
}

impl fmt::Display for FunctionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.name, self.namespace)
    }
}

/// Which version of a function a reference means.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub enum Qualifier {
    /// The newest version.
    #[default]
    Latest,
    /// A fixed version.
    Version(VersionNumber),
    /// The version, or the weighted versions, that this alias stands for.
    Alias(Label),
}

impl fmt::Display for Qualifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Version(number) => number.fmt(f),
            Self::Alias(label) => label.fmt(f),
        }
    }
}

impl FromStr for Qualifier {
    type Err = LabelError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "latest" || text == "$LATEST" {
            return Ok(Self::Latest);
        }
        match text.parse() {
            Ok(number) => Ok(Self::Version(number)),
            Err(_) => text.parse().map(Self::Alias),
        }
    }
}

/// A reference to a function, as callers write it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct FunctionRef {
    /// The function.
    pub function: FunctionName,
    /// Which version of it.
    pub qualifier: Qualifier,
}

/// The text is not a reference to a function.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RefError {
    /// A part is not a DNS label.
    #[error(transparent)]
    Label(#[from] LabelError),
}

impl FunctionRef {
    /// Parses `name[.namespace][@qualifier]`; `namespace` is the default for references without one.
    ///
    /// # Errors
    /// A part is not a DNS label.
    pub fn parse_in(text: &str, namespace: &Label) -> Result<Self, RefError> {
        let (path, qualifier) = match text.split_once('@') {
            Some((path, qualifier)) => (path, qualifier.parse()?),
            None => (text, Qualifier::Latest),
        };
        let function = match path.split_once('.') {
            Some((name, namespace)) => FunctionName::new(namespace.parse()?, name.parse()?),
            None => FunctionName::new(namespace.clone(), path.parse()?),
        };
        Ok(Self { function, qualifier })
    }
}

impl FromStr for FunctionRef {
    type Err = RefError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse_in(text, &DEFAULT_NAMESPACE.parse()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_have_up_to_three_parts() {
        let full: FunctionRef = "thumb.shop@3".parse().unwrap();
        assert_eq!(full.function.to_string(), "thumb.shop");
        assert_eq!(full.qualifier, Qualifier::Version(VersionNumber(3)));
        let short: FunctionRef = "thumb".parse().unwrap();
        assert_eq!(short.function.to_string(), "thumb.default");
        assert_eq!(short.qualifier, Qualifier::Latest);
        assert_eq!("t@live".parse::<FunctionRef>().unwrap().qualifier, Qualifier::Alias("live".parse().unwrap()));
    }

    #[test]
    fn an_invalid_label_is_refused() {
        for bad in ["", "@1", "a.", ".b", "a.b.c", "a@", "A", "a@b@c", "a@B_"] {
            assert!(bad.parse::<FunctionRef>().is_err(), "{bad}");
        }
    }
}
