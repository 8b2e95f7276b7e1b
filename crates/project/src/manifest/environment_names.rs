//! Which table `[env.KEY]` and which namespace a name of `--env` selects. A key such as `pr-*` is a pattern: each name
//! that matches it is a preview with a namespace of its own.

use std::collections::{BTreeMap, BTreeSet};

use onrush_types::Label;
use sha2::{Digest as _, Sha256};

use super::ManifestRoute;
use crate::similar_name::find_similar;

/// Stands for the preview's name in the values of a pattern's table.
pub(super) const PLACEHOLDER: &str = "{env}";

/// A namespace or a label of a host has at most 63 characters, and may add text to the name.
const MAX_PREVIEW_NAME: usize = 40;

/// The keys of `[env]`.
#[derive(Debug, Default)]
pub struct EnvironmentNames {
    /// By key. A pattern's namespace contains [`PLACEHOLDER`].
    namespaces: BTreeMap<String, String>,
    /// The keys whose tables have no `namespace`.
    defaulted: BTreeSet<String>,
}

/// The environment of `--env`.
pub(super) struct SelectedEnvironment {
    /// The key of its table.
    pub(super) key: String,
    /// Valid as a label.
    pub(super) name: String,
    pub(super) namespace: Label,
}

impl EnvironmentNames {
    /// Takes each key with its `namespace`.
    pub(super) fn new(tables: impl Iterator<Item = (String, Option<String>)>) -> Result<Self, String> {
        let mut namespaces = BTreeMap::new();
        let mut defaulted = BTreeSet::new();
        for (key, namespace) in tables {
            let place = format_place(&key);
            let prefix = key.strip_suffix("-*");
            if let Err(error) = prefix.unwrap_or(&key).parse::<Label>() {
                return Err(format!("{place}: {error}; a pattern ends with -*, such as \"pr-*\""));
            }

            defaulted.extend(namespace.is_none().then(|| key.clone()));
            let namespace = namespace.unwrap_or_else(|| prefix.map_or(&*key, |_| PLACEHOLDER).to_owned());
            if prefix.is_some() && namespace.matches(PLACEHOLDER).count() != 1 {
                return Err(format!("{place}: namespace: must contain {PLACEHOLDER} once, so that previews differ"));
            }
            let sample = prefix.map_or_else(|| namespace.clone(), |prefix| namespace.replace(PLACEHOLDER, prefix));
            sample.parse::<Label>().map_err(|error| format!("{place}: namespace: {error}"))?;
            namespaces.insert(key, namespace);
        }
        Ok(Self { namespaces, defaulted })
    }

    /// The table with this name, or else the longest pattern that matches it.
    pub(super) fn select(&self, wanted: &str) -> Result<SelectedEnvironment, String> {
        let exact = self.namespaces.get_key_value(wanted).filter(|(key, _)| !is_pattern(key));
        let pattern =
            || self.namespaces.iter().filter(|(key, _)| matches(key, wanted)).max_by_key(|(key, _)| key.len());
        let (key, namespace) = exact.or_else(pattern).ok_or_else(|| self.explain_unknown(wanted))?;
        let place = format_place(key);
        let name = if is_pattern(key) { to_preview_name(wanted) } else { key.clone() };
        let namespace = namespace.replace(PLACEHOLDER, &name);

        if let Some((other, _)) = self.namespaces.iter().find(|(_, own)| is_pattern(key) && **own == namespace) {
            return Err(format!("{place}: namespace {namespace} belongs to {}", format_place(other)));
        }
        let namespace = namespace.parse().map_err(|error| format!("{place}: namespace: {error}"))?;
        Ok(SelectedEnvironment { key: key.clone(), name, namespace })
    }

    /// The lines that would give an environment another namespace, or let it share. `None` if its table names one.
    pub fn suggest_namespace(&self, environment: &str, project: &Label) -> Option<String> {
        let selected = self.select(environment).ok().filter(|selected| self.defaulted.contains(&selected.key))?;
        let default = self.namespaces.get(&selected.key)?;
        Some(format!(
            "To get a namespace of its own, add namespace = \"{project}-{default}\" to {}; to share this one, add \
             namespace = \"{default}\"",
            selected.place()
        ))
    }

    /// The name for `--env` that selects this namespace.
    pub fn find_owner(&self, namespace: &str) -> Option<String> {
        let named = self.namespaces.iter().find(|(_, own)| *own == namespace).map(|(key, _)| key.as_str());
        let preview = self.namespaces.iter().find_map(|(key, own)| {
            let (before, after) = own.split_once(PLACEHOLDER)?;
            namespace.strip_prefix(before)?.strip_suffix(after).filter(|name| matches(key, name))
        });
        named.or(preview).map(str::to_owned)
    }

    fn explain_unknown(&self, name: &str) -> String {
        let known: Vec<_> = self.namespaces.keys().map(String::as_str).collect();
        match find_similar(name, known.iter().copied().filter(|key| !is_pattern(key))) {
            _ if known.is_empty() => format!("unknown environment {name:?}: the manifest has no table [env.NAME]"),
            Some(similar) => format!("unknown environment {name:?}; did you mean {similar:?}?"),
            None => format!("unknown environment {name:?}; the manifest has {}", known.join(", ")),
        }
    }
}

impl SelectedEnvironment {
    pub(super) fn is_preview(&self) -> bool {
        is_pattern(&self.key)
    }

    /// The head of its table, for messages.
    pub(super) fn place(&self) -> String {
        format_place(&self.key)
    }

    /// A preview must be removable, and must not take requests of another environment.
    pub(super) fn check_preview(
        &self,
        app: Option<&Label>,
        routes: &[ManifestRoute],
        base_hosts: &[&str],
    ) -> Result<(), String> {
        let place = self.place();
        if app.is_none() {
            return Err(format!("{place}: previews need `app` in the manifest, which says what `onrush down` removes"));
        }
        let is_shared = |route: &&ManifestRoute| {
            route
                .spec
                .host
                .as_ref()
                .is_none_or(|host| !host.contains(&self.name) || base_hosts.contains(&host.as_str()))
        };
        routes.iter().find(is_shared).map_or(Ok(()), |route| {
            Err(format!(
                "{place}: route \"{}\" needs a host of its own in each preview, such as \
                 \"{PLACEHOLDER}.preview.example.com\"; set it in `hosts` or `route` of this table",
                route.name
            ))
        })
    }
}

fn is_pattern(key: &str) -> bool {
    key.ends_with('*')
}

fn matches(key: &str, name: &str) -> bool {
    let rest = key.strip_suffix('*').and_then(|prefix| name.strip_prefix(prefix));
    rest.is_some_and(|rest| !rest.is_empty() && rest != "*")
}

fn format_place(key: &str) -> String {
    if is_pattern(key) { format!("[env.{key:?}]") } else { format!("[env.{key}]") }
}

/// Turns the name of a branch into a label. If that changes it, a hash keeps similar branches apart.
fn to_preview_name(name: &str) -> String {
    if name.len() <= MAX_PREVIEW_NAME && name.parse::<Label>().is_ok() {
        return name.to_owned();
    }
    let digest = Sha256::digest(name);
    let suffix = format!("-{:02x}{:02x}{:02x}", digest[0], digest[1], digest[2]);

    let lower = name.to_ascii_lowercase();
    let words: Vec<_> =
        lower.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let mut label = words.join("-");
    label.truncate(MAX_PREVIEW_NAME - suffix.len());
    format!("{}{suffix}", label.trim_end_matches('-'))
}
