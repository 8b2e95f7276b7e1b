//! `[database.NAME]`.

use std::{collections::BTreeMap, path::PathBuf};

use onrush_types::{DatabaseSpec, Label};
use serde::Deserialize;

/// A table `[database.NAME]`, or the overrides of an environment.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DatabaseTable {
    secret: Option<String>,
    connections: Option<u32>,
    migrations: Option<PathBuf>,
}

/// A PostgreSQL database of the manifest.
#[derive(Debug)]
pub struct ManifestDatabase {
    /// What the cluster stores.
    pub spec: DatabaseSpec,
    /// The folder of its migrations, relative to the manifest.
    pub migrations: Option<PathBuf>,
}

pub(super) fn parse_databases(
    tables: BTreeMap<String, DatabaseTable>,
) -> Result<BTreeMap<Label, ManifestDatabase>, String> {
    let parse = |(name, table): (String, DatabaseTable)| {
        let label = name.parse::<Label>().map_err(|error| error.to_string());
        label.and_then(|label| Ok((label, table.check()?))).map_err(|why| format!("[database.{name}]: {why}"))
    };
    tables.into_iter().map(parse).collect()
}

impl DatabaseTable {
    fn check(self) -> Result<ManifestDatabase, String> {
        // The message does not repeat the value, which may be the URL with its password.
        let secret = self.secret.and_then(|name| name.parse().ok()).ok_or(
            "`secret` must be the name of a secret, such as \"database-url\". Store the database's URL in it with \
             `onrush secret set`",
        )?;
        let spec = DatabaseSpec { secret, connections: self.connections.unwrap_or(DatabaseSpec::DEFAULT_CONNECTIONS) };
        if let Some(why) = spec.problem() {
            return Err(why);
        }
        // With "", an environment turns the migrations off.
        Ok(ManifestDatabase { spec, migrations: self.migrations.filter(|folder| !folder.as_os_str().is_empty()) })
    }
}

#[cfg(test)]
mod tests {
    use crate::manifest::Manifest;

    fn parse(tables: &str, environment: Option<&str>) -> Result<Manifest, String> {
        Manifest::parse_environment(&format!("function.web.source = 'a.ts'\n{tables}"), ".".into(), environment)
    }

    #[test]
    fn an_environment_overrides_single_keys() {
        let tables = "[database.db]\nsecret = 'url'\nmigrations = 'sql'\n[env.staging.database.db]\nconnections = 2\n\
                      [env.copy.database.db]\nmigrations = ''";
        for (environment, expected) in [(None, (20, true)), (Some("staging"), (2, true)), (Some("copy"), (20, false))] {
            let (_, database) = parse(tables, environment).unwrap().databases.pop_first().unwrap();
            assert_eq!(database.spec.secret.as_str(), "url");
            assert_eq!((database.spec.connections, database.migrations.is_some()), expected);
        }
    }

    #[test]
    fn mistakes_are_named_without_the_password() {
        for (tables, expected) in [
            ("[database.db]", "[database.db]: `secret` must be the name"),
            ("[database.db]\nsecret = 'postgres://a:hunter2@b/c'", "`onrush secret set`"),
            ("[database.db]\nsecret = 'a'\nconnections = 0", "between 1 and 1000"),
            ("[database.db]\nsecret = 'a'\nconections = 1", "did you mean `connections`?"),
            ("[database.DB]\nsecret = 'a'", "[database.DB]: "),
            ("[database]\nsecret = 'a'", "write [database.NAME]"),
            ("[[database]]\nsecret = 'a'", "write [database.NAME]"),
        ] {
            let why = parse(tables, None).unwrap_err();
            assert!(why.contains(expected) && !why.contains("hunter2"), "{tables}: {why}");
        }
    }
}
