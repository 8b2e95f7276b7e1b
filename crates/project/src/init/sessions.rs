//! Servers that keep sessions in their process, or in its files. Their users must stay on that process.

use std::{collections::BTreeMap, path::Path};

use super::project::{Project, contains_any, read_text};

/// A way of keeping sessions.
struct SessionStore {
    /// Of the files that may use it.
    extensions: &'static [&'static str],
    /// One of these in a file shows its use.
    signs: &'static [&'static str],
    /// One of these in a file shows that the sessions are kept elsewhere.
    exceptions: &'static [&'static str],
    /// The default name. If a server has another, the cookie that the node adds keeps a browser on its process.
    cookie: &'static str,
}

const STORES: [SessionStore; 4] = [
    SessionStore {
        extensions: &["php", "inc", "phtml"],
        signs: &["session_start", "$_SESSION"],
        exceptions: &[],
        cookie: "PHPSESSID",
    },
    SessionStore {
        extensions: &["js", "mjs", "cjs", "ts"],
        signs: &["\"express-session\"", "'express-session'"],
        exceptions: &["connect-redis", "connect-pg", "connect-mongo", "connect-session-", "express-mysql-session"],
        cookie: "connect.sid",
    },
    SessionStore {
        extensions: &["py"],
        signs: &["import streamlit", "from streamlit"],
        exceptions: &[],
        cookie: "_streamlit_xsrf",
    },
    SessionStore {
        extensions: &["py"],
        signs: &["import gradio", "from gradio", "from nicegui"],
        exceptions: &[],
        cookie: "session",
    },
];

/// Bounds the search.
const MAX_FILES: usize = 5_000;

const NOTE: &str = "`affinity` keeps each user on the process that has their session, but a deploy ends all sessions; \
                    to keep them, store them in cookies or a database";

/// Adds `affinity` to a server that needs it. Others stay without, because its cookie keeps responses out of caches.
pub(super) fn add_affinity(directory: &Path, project: Project) -> Project {
    if !project.is_server() {
        return project;
    }
    let Some(store) = find_store(directory) else { return project };
    project.with("affinity", BTreeMap::from([("cookie", store.cookie)])).with_note(NOTE.to_owned())
}

fn find_store(directory: &Path) -> Option<&'static SessionStore> {
    let mut is_used = [false; STORES.len()];
    let mut is_replaced = [false; STORES.len()];
    let mut walk = ignore::WalkBuilder::new(directory);
    walk.filter_entry(|entry| !["node_modules", "site-packages"].iter().any(|name| entry.file_name() == *name));
    let sources = walk.build().flatten().filter(|entry| STORES.iter().any(|store| store.may_be_in(entry.path())));
    for source in sources.take(MAX_FILES) {
        let text = read_text(source.path());
        for (index, store) in STORES.iter().enumerate().filter(|(_, store)| store.may_be_in(source.path())) {
            is_used[index] |= contains_any(&text, store.signs);
            is_replaced[index] |= contains_any(&text, store.exceptions);
        }
    }
    (0..STORES.len()).find(|index| is_used[*index] && !is_replaced[*index]).map(|index| &STORES[index])
}

impl SessionStore {
    fn may_be_in(&self, file: &Path) -> bool {
        file.extension().is_some_and(|extension| self.extensions.iter().any(|known| extension == *known))
    }
}

#[cfg(test)]
mod tests {
    use crate::{init::recognize::recognize, test_files::write_file};

    #[test]
    fn only_a_server_with_sessions_in_its_process_gets_affinity() {
        let login = ("lib/login.php", "<?php session_start();");
        let express = ("server.js", "app.use(require('express-session')()).listen(process.env.PORT)");
        for (files, cookie) in [
            (&[("public/index.php", ""), login][..], Some("PHPSESSID")),
            (&[("Dockerfile", "FROM php:apache"), login], Some("PHPSESSID")),
            (&[("Procfile", "web: php -S 0.0.0.0:$PORT"), login], Some("PHPSESSID")),
            (&[("index.php", "<?php echo 1;")], None),
            (&[("requirements.txt", "streamlit"), ("app.py", "import streamlit as st")], Some("_streamlit_xsrf")),
            (&[express], Some("connect.sid")),
            (&[express, ("store.js", "require('connect-redis')")], None),
        ] {
            let directory = tempfile::tempdir().unwrap();
            for (name, text) in files {
                write_file(directory.path(), name, text);
            }
            let settings = recognize(directory.path()).unwrap().settings;
            let affinity = settings.iter().find(|(key, _)| *key == "affinity").map(|(_, value)| value);
            assert_eq!(affinity.and_then(|it| it["cookie"].as_str()), cookie, "{files:?}");
        }
    }
}
