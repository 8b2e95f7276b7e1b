//! A function's record: its versions, releases, aliases and settings.

use std::sync::Arc;

use onrush_catalog::{Alias, Function, FunctionVersion, Release};
use onrush_types::{FunctionName, ReleaseNumber, Revision, VersionNumber};

use super::{fields::label, invalid, trigger};
use crate::{FormatError, internal};

const ROW: &str = "FunctionRow";

pub(super) fn version_row(version: &Arc<FunctionVersion>) -> internal::VersionRow {
    internal::VersionRow {
        number: version.number.0,
        revision: version.revision.0,
        created_ms: version.created_ms,
        spec: Some((&version.spec).into()),
    }
}

pub(super) fn read_version(
    function: FunctionName,
    row: internal::VersionRow,
) -> Result<Arc<FunctionVersion>, FormatError> {
    Ok(Arc::new(FunctionVersion {
        function,
        number: VersionNumber(row.number),
        revision: Revision(row.revision),
        created_ms: row.created_ms,
        spec: row.spec.ok_or_else(|| invalid("VersionRow", "spec"))?.try_into()?,
    }))
}

impl From<&Function> for internal::FunctionRow {
    fn from(function: &Function) -> Self {
        let release = |(number, release): (&ReleaseNumber, &Arc<Release>)| internal::ReleaseRow {
            number: number.0,
            version: release.version.0,
            revision: release.revision.0,
            annotations: release.annotations.clone(),
        };
        Self {
            name: Some((&function.name).into()),
            changed: function.changed.0,
            versions: function.versions.values().map(version_row).collect(),
            releases: function.releases.iter().map(release).collect(),
            last_release: function.last_release.0,
            aliases: function.aliases.iter().map(|(name, alias)| alias_row(name.as_str(), alias)).collect(),
            cap: function.cap,
            annotations: (*function.annotations).clone(),
            triggers: function.triggers.iter().map(|(name, trigger)| trigger::row(name, trigger)).collect(),
            withheld_files: function.withheld_files.iter().map(|(path, last)| (path.clone(), last.0)).collect(),
        }
    }
}

impl TryFrom<internal::FunctionRow> for Function {
    type Error = FormatError;

    fn try_from(row: internal::FunctionRow) -> Result<Self, FormatError> {
        let name: FunctionName = row.name.ok_or_else(|| invalid(ROW, "name"))?.try_into()?;
        let mut function: Option<Self> = None;
        for version in row.versions {
            let version = read_version(name.clone(), version)?;
            match &mut function {
                None => function = Some(Self::new(version)),
                Some(function) if function.latest.number >= version.number => return Err(invalid(ROW, "versions")),
                Some(function) => {
                    function.versions.insert(version.number, Arc::clone(&version));
                    function.latest = version;
                }
            }
        }
        let mut function = function.ok_or_else(|| invalid(ROW, "versions"))?;
        function.changed = Revision(row.changed);
        function.last_release = ReleaseNumber(row.last_release);
        function.cap = row.cap;
        function.annotations = Arc::new(row.annotations);
        function.withheld_files.extend(row.withheld_files.into_iter().map(|(path, last)| (path, VersionNumber(last))));
        for row in row.releases {
            let release = Release {
                version: VersionNumber(row.version),
                revision: Revision(row.revision),
                annotations: row.annotations,
            };
            if function.releases.insert(ReleaseNumber(row.number), Arc::new(release)).is_some() {
                return Err(invalid(ROW, "releases"));
            }
        }
        for row in row.aliases {
            if function.aliases.insert(label("AliasRow", &row.name)?, Arc::new(row.try_into()?)).is_some() {
                return Err(invalid(ROW, "aliases"));
            }
        }
        for row in row.triggers {
            let (name, trigger) = trigger::read_row(row)?;
            if function.triggers.insert(name, Arc::new(trigger)).is_some() {
                return Err(invalid(ROW, "triggers"));
            }
        }
        Ok(function)
    }
}

pub(super) fn alias_row(name: &str, alias: &Alias) -> internal::AliasRow {
    internal::AliasRow {
        name: name.to_owned(),
        target: Some((&alias.target).into()),
        previous: alias.previous.map(|version| version.0),
        changed: alias.changed.0,
        annotations: alias.annotations.clone(),
    }
}

impl TryFrom<internal::AliasRow> for Alias {
    type Error = FormatError;

    fn try_from(row: internal::AliasRow) -> Result<Self, FormatError> {
        Ok(Self {
            target: row.target.ok_or_else(|| invalid("AliasRow", "target"))?.into(),
            previous: row.previous.map(VersionNumber),
            changed: Revision(row.changed),
            annotations: row.annotations,
        })
    }
}
