//! The C library of the nodes' Python, and the wheels that fit it.

use std::fmt;

/// The newest glibc that uv has a platform for.
const NEWEST_UV_GLIBC: u8 = 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CLibrary {
    /// With the minor version of glibc 2.
    Glibc(u8),
    Musl,
}

impl CLibrary {
    /// For nodes that do not report theirs. Debian has it since version 10, and RHEL since version 8.
    pub(super) const ASSUMED: Self = Self::Glibc(28);

    /// Reads what a node reports.
    pub(super) fn parse(text: &str) -> Self {
        if text == "musl" {
            return Self::Musl;
        }
        let minor = text.strip_prefix("glibc 2.").and_then(|rest| rest.split('.').next()?.parse().ok());
        minor.map_or(Self::ASSUMED, Self::Glibc)
    }

    /// The value of `--python-platform`. uv knows only some versions of glibc.
    pub(super) fn to_uv_platform(self, machine: &str) -> String {
        let minor = match self {
            Self::Musl => return format!("{machine}-unknown-linux-musl"),
            Self::Glibc(..28) => 17,
            Self::Glibc(28..31) => 28,
            Self::Glibc(minor) => minor.min(NEWEST_UV_GLIBC),
        };
        format!("{machine}-manylinux_2_{minor}")
    }

    /// The values of pip's `--platform`, the preferred one first.
    pub(super) fn to_pip_platforms(self, machine: &str) -> Vec<String> {
        let names: Vec<_> = match self {
            Self::Musl => vec!["musllinux_1_2".to_owned(), "musllinux_1_1".to_owned()],
            Self::Glibc(newest) => {
                let numbered = (5..=newest).rev().map(|minor| format!("manylinux_2_{minor}"));
                numbered.chain(["manylinux2014".to_owned()]).collect()
            }
        };
        names.iter().map(|name| format!("{name}_{machine}")).collect()
    }
}

impl fmt::Display for CLibrary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Glibc(minor) => write!(f, "glibc 2.{minor}"),
            Self::Musl => f.write_str("musl"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_wheel_needs_a_newer_library_than_the_nodes_have() {
        for (reported, uv, pip) in [
            ("glibc 2.26", "x86_64-manylinux_2_17", "manylinux_2_26_x86_64"),
            ("glibc 2.36", "x86_64-manylinux_2_36", "manylinux_2_36_x86_64"),
            ("glibc 2.43.9000", "x86_64-manylinux_2_40", "manylinux_2_43_x86_64"),
            ("musl", "x86_64-unknown-linux-musl", "musllinux_1_2_x86_64"),
            ("", "x86_64-manylinux_2_28", "manylinux_2_28_x86_64"),
        ] {
            let library = CLibrary::parse(reported);
            assert_eq!((&*library.to_uv_platform("x86_64"), &*library.to_pip_platforms("x86_64")[0]), (uv, pip));
        }
    }
}
