//! Finds the programs of an installed PostgreSQL.

use std::{
    cmp::Reverse,
    fs,
    path::{Path, PathBuf},
};

use onrush_types::Code;
use tokio::process::Command;

use crate::error::CliError;

/// Where packages put the programs of each major version, outside of `$PATH`: a folder, and the start of its entries.
const VERSIONED_FOLDERS: [(&str, &str); 2] = [("/usr/lib/postgresql", ""), ("/usr", "pgsql-")];

/// A folder in `$PATH` may have links to only some of them.
const PROGRAMS: [&str; 3] = ["initdb", "postgres", "createdb"];

/// A folder with the server's programs.
#[derive(Debug)]
pub(crate) struct Installation(PathBuf);

impl Installation {
    /// Prefers the major version of existing data, then `$PATH`, then the newest version.
    pub(crate) fn find(major: Option<&str>) -> Result<Self, CliError> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let versioned = VERSIONED_FOLDERS.iter().flat_map(|(folder, start)| list_versions(Path::new(folder), start));
        Self::choose(std::env::split_paths(&path).collect(), versioned.collect(), major)
    }

    fn choose(path: Vec<PathBuf>, mut versioned: Vec<(u32, PathBuf)>, major: Option<&str>) -> Result<Self, CliError> {
        versioned.sort_by_key(|(version, _)| Reverse(*version));
        let major = major.and_then(|major| major.parse().ok());
        let (matching, others): (Vec<_>, Vec<_>) = versioned.into_iter().partition(|(it, _)| Some(*it) == major);
        let [matching, others] = [matching, others].map(|list| list.into_iter().map(|(_, folder)| folder));

        let has_server = |folder: &PathBuf| PROGRAMS.iter().all(|name| folder.join(name).is_file());
        let found = matching.chain(path).chain(others).find(has_server).ok_or_else(|| {
            let why = "`onrush dev` needs PostgreSQL for the manifest's databases. Install the package postgresql \
                       (`apt install postgresql`; on Fedora, postgresql-server), or set each database's secret to \
                       the URL of another server";
            CliError::new(Code::NotFound, why)
        })?;
        Ok(Self(std::path::absolute(found)?))
    }

    pub(super) fn command(&self, program: &str) -> Command {
        super::isolated_command(&self.0.join(program))
    }
}

fn list_versions(folder: &Path, start: &str) -> Vec<(u32, PathBuf)> {
    let version = |entry: fs::DirEntry| {
        Some((entry.file_name().to_str()?.strip_prefix(start)?.parse().ok()?, entry.path().join("bin")))
    };
    fs::read_dir(folder).into_iter().flatten().flatten().filter_map(version).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn existing_data_keeps_its_version_and_a_missing_server_names_the_package() {
        let root = tempfile::tempdir().unwrap();
        let choose = |major| Installation::choose(Vec::new(), list_versions(root.path(), ""), major);
        assert!(choose(None).unwrap_err().message().contains("apt install postgresql"));

        // Version 17 has only the client.
        for (version, programs) in [(9, &PROGRAMS[..]), (15, &PROGRAMS), (17, &["createdb"])] {
            let folder = root.path().join(format!("{version}/bin"));
            fs::create_dir_all(&folder).unwrap();
            programs.iter().for_each(|name| fs::write(folder.join(name), "").unwrap());
        }
        assert!(choose(None).unwrap().0.ends_with("15/bin"));
        assert!(choose(Some("9")).unwrap().0.ends_with("9/bin"));
    }
}
