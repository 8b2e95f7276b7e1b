//! Definitions of databases.

use onrush_types::{DatabaseName, DatabaseSpec};

use super::{fields::label, invalid};
use crate::{FormatError, internal};

const ROW: &str = "DatabaseRow";

impl From<&DatabaseSpec> for internal::DatabaseSpec {
    fn from(spec: &DatabaseSpec) -> Self {
        Self { secret: spec.secret.to_string(), connections: spec.connections }
    }
}

impl TryFrom<internal::DatabaseSpec> for DatabaseSpec {
    type Error = FormatError;

    fn try_from(wire: internal::DatabaseSpec) -> Result<Self, FormatError> {
        Ok(Self { secret: label("DatabaseSpec", &wire.secret)?, connections: wire.connections })
    }
}

/// The row of a database.
pub fn database_row(name: &DatabaseName, spec: &DatabaseSpec) -> internal::DatabaseRow {
    let namespace = name.namespace.to_string();
    internal::DatabaseRow { namespace, name: name.name.to_string(), spec: Some(spec.into()) }
}

pub(super) fn read_row(row: internal::DatabaseRow) -> Result<(DatabaseName, DatabaseSpec), FormatError> {
    let name = DatabaseName::new(label(ROW, &row.namespace)?, label(ROW, &row.name)?);
    Ok((name, row.spec.ok_or_else(|| invalid(ROW, "spec"))?.try_into()?))
}
