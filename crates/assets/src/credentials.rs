//! Recognises files that may hold credentials, by their name and by their first bytes.

use std::{
    fs::File,
    io::{self, Read, Seek},
    path::Path,
};

use onrush_types::{SecretWords, decode_text, trim_token};
use serde_json::Value;
use zip::ZipArchive;

/// Folders with installed dependencies.
pub const DEPENDENCIES: [&str; 3] = ["node_modules", "site-packages", "vendor"];

/// What a warning says of code with such files, before their names.
pub const WARNING: &str = "may have credentials, which every token that may deploy can download";

/// The remedy for a zip.
pub const ZIP_REMEDY: &str = "A zip is deployed as it is: remove them, and use `secrets`";

/// How much of a file is searched. A key may follow a chain of certificates.
const HEAD_BYTES: u64 = 64 << 10;

/// Files in which tools keep variables or logins.
const TOOL_FILES: [&str; 17] = [
    ".boto",
    ".dev.vars",
    ".dockercfg",
    ".env",
    ".envrc",
    ".git-credentials",
    ".my.cnf",
    ".netrc",
    ".npmrc",
    ".pgpass",
    ".pypirc",
    ".s3cfg",
    ".secrets",
    ".terraformrc",
    ".vault-token",
    "_netrc",
    "application_default_credentials.json",
];
const TOOL_PREFIXES: [&str; 5] = [".dev.vars.", ".env ", ".env-", ".env.", ".env_"];
const TOOL_EXTENSIONS: [&str; 3] = ["env", "tfstate", "tfvars"];
const TOOL_FOLDERS: [&str; 8] = [".aws", ".azure", ".env", ".envs", ".gnupg", ".kube", ".oci", ".ssh"];
const TOOL_PATHS: [&str; 3] = ["/.config/gcloud/", "/.config/onrush/", "/.docker/config.json"];

/// Endings of copies and variants, as in `production.env.bak`.
const VARIANTS: [&str; 12] =
    ["backup", "bak", "dev", "development", "local", "old", "orig", "prod", "production", "save", "staging", "test"];

/// Keys in formats that the search of the content does not find.
const KEY_EXTENSIONS: [&str; 7] = ["jks", "kdbx", "key", "keystore", "p12", "pfx", "ppk"];

const DATA_EXTENSIONS: [&str; 9] = ["cfg", "conf", "csv", "ini", "json", "toml", "txt", "yaml", "yml"];

const CLUSTER_TOKEN_PREFIXES: [&str; 2] = ["onrush-token.", "onrush-join."];
/// The secret and the fingerprint in a token of a cluster are longer than this.
const CLUSTER_TOKEN_LENGTH: usize = 64;

/// How the tokens of AWS, GitHub, Slack and Stripe start, and how many characters follow at least.
const SERVICE_TOKENS: [(&str, usize); 5] =
    [("AKIA", 16), ("ghp_", 36), ("github_pat_", 36), ("xoxb-", 36), ("sk_live_", 24)];

const PEM_START: &str = "-----BEGIN ";

/// What happens to a file that may hold credentials, unless `.onrushignore` names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CredentialPolicy {
    /// It belongs to the developer's tools.
    LeaveOut,
    /// The program may need it, so it is packaged with a warning. It is refused as a static file.
    Warn,
}

/// Judges a file by its path in the package.
pub fn classify_name(name: &Path) -> Option<CredentialPolicy> {
    let path = format!("/{}", name.to_string_lossy().to_lowercase());
    let (folders, file) = path.trim_end_matches('~').rsplit_once('/')?;
    // A virtual environment may be called `.env`.
    let mut folders = folders.rsplit('/').take_while(|folder| !DEPENDENCIES.contains(folder));
    let is_of_tool = is_tool_file(file)
        || folders.any(|folder| TOOL_FOLDERS.contains(&folder))
        || TOOL_PATHS.iter().any(|known| path.contains(known));
    if is_installed(name) {
        // Libraries read their own data files, and have many with suspicious names.
        let policy = if file.starts_with('.') { CredentialPolicy::LeaveOut } else { CredentialPolicy::Warn };
        return is_of_tool.then_some(policy);
    }
    if is_of_tool {
        return Some(CredentialPolicy::LeaveOut);
    }
    has_suspicious_name(file).then_some(CredentialPolicy::Warn)
}

/// Judges a file by its path in the package and by its content. An unreadable file is judged by its name.
fn classify<R: Read>(name: &Path, open: impl FnOnce() -> io::Result<R>) -> Option<CredentialPolicy> {
    let by_name = classify_name(name);
    let extension = name.extension().unwrap_or_default().to_ascii_lowercase();
    // The sources of libraries have keys as examples.
    let is_library_file = is_installed(name) && extension != "pem" && extension != "key";
    if by_name == Some(CredentialPolicy::LeaveOut) || is_library_file {
        return by_name;
    }

    let mut head = Vec::new();
    if open().and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head)).is_err() {
        return by_name;
    }
    let text = decode_text(head.clone()).unwrap_or_else(|_| String::from_utf8_lossy(&head).into_owned());
    classify_text(&text).or(by_name.filter(|_| !is_public_key(&text) && !is_translation(name, &text)))
}

/// Whether the text has PEM blocks, and only public ones.
fn is_public_key(text: &str) -> bool {
    let mut labels = text.split(PEM_START).skip(1).map(|rest| rest.split("-----").next().unwrap_or_default());
    text.trim_start().starts_with(PEM_START)
        && labels.all(|label| label.contains("PUBLIC KEY") || label == "CERTIFICATE")
}

/// Whether it is JSON with the texts of a user interface, such as those of a page about credentials.
fn is_translation(name: &Path, text: &str) -> bool {
    const FOLDERS: [&str; 6] = ["i18n", "lang", "locale", "locales", "messages", "translations"];
    let mut pending = Vec::from_iter(serde_json::from_str::<Value>(text));
    let mut strings = Vec::new();
    while let Some(value) = pending.pop() {
        match value {
            Value::String(string) => strings.push(string),
            Value::Array(values) => pending.extend(values),
            Value::Object(fields) => pending.extend(fields.into_values()),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    let is_phrase = |string: &&String| string.contains(' ') || !string.is_ascii();
    let is_word = |string: &String| {
        string.len() < 24
            && string.trim_end_matches(['.', ':', '?', '!']).chars().all(|it| it.is_alphabetic() || it == '-')
    };
    let phrases = strings.iter().filter(is_phrase).count();
    let is_in_folder = name.iter().any(|folder| FOLDERS.iter().any(|known| folder == *known));
    !strings.is_empty()
        && strings.iter().all(|string| is_phrase(&string) || is_word(string))
        && (is_in_folder || (phrases > 1 && 2 * phrases > strings.len()))
}

/// Judges the file at `path`, whose path in the package is `name`.
pub fn classify_file(name: &Path, path: &Path) -> Option<CredentialPolicy> {
    classify(name, || File::open(path))
}

/// The files of a zip that may hold credentials. Empty if it is not a zip.
pub fn find_in_zip(bytes: impl Read + Seek) -> Vec<String> {
    let Ok(mut zip) = ZipArchive::new(bytes) else { return Vec::new() };
    let mut found = Vec::new();
    for index in 0..zip.len() {
        let Ok(file) = zip.by_index(index) else { continue };
        let Ok(name) = file.name().map(|name| name.into_owned()) else { continue };
        if !file.is_dir() && classify(Path::new(&name), || Ok(file)).is_some() {
            found.push(name);
        }
    }
    found
}

fn is_installed(name: &Path) -> bool {
    name.iter().any(|folder| DEPENDENCIES.iter().any(|known| folder == *known))
}

fn is_tool_file(file: &str) -> bool {
    if TOOL_FILES.contains(&file) || TOOL_PREFIXES.iter().any(|prefix| file.starts_with(prefix)) {
        return true;
    }
    let Some((stem, extension)) = file.rsplit_once('.') else { return false };
    TOOL_EXTENSIONS.contains(&extension) || (VARIANTS.contains(&extension) && (stem == "env" || is_tool_file(stem)))
}

fn has_suspicious_name(file: &str) -> bool {
    let file = file.trim_start_matches('.');
    let is_secret_word = |word: &str| SecretWords::OfFile.has(word);
    match file.rsplit_once('.') {
        // The variables of Azure Functions, and the keys of a cluster.
        Some(("local.settings" | "trust", "json")) => true,
        Some((_, extension)) if KEY_EXTENSIONS.contains(&extension) || is_secret_word(extension) => true,
        Some((stem, extension)) => {
            DATA_EXTENSIONS.contains(&extension) && stem.split(['.', '-', '_']).any(is_secret_word)
        }
        None => file.split(['-', '_']).any(is_secret_word),
    }
}

/// Judges a file by its content.
pub fn classify_text(text: &str) -> Option<CredentialPolicy> {
    // Most texts have none of these, which this search finds out many times faster than the ones below.
    let mut starts =
        CLUSTER_TOKEN_PREFIXES.into_iter().chain(SERVICE_TOKENS.map(|(prefix, _)| prefix)).chain([PEM_START]);
    starts.find(|start| memchr::memmem::find(text.as_bytes(), start.as_bytes()).is_some())?;

    let is_token_part = |char: char| char.is_ascii_alphanumeric() || "._-".contains(char);
    let has_token = |prefix: &str, length: usize| {
        let mut tokens = text.split(prefix).skip(1).filter_map(|rest| rest.split(|char| !is_token_part(char)).next());
        tokens.any(|token| token.len() >= length && !token.contains("EXAMPLE"))
    };
    if CLUSTER_TOKEN_PREFIXES.iter().any(|prefix| has_token(prefix, CLUSTER_TOKEN_LENGTH)) {
        let is_token_file = trim_token(text).chars().all(is_token_part);
        return Some(if is_token_file { CredentialPolicy::LeaveOut } else { CredentialPolicy::Warn });
    }

    // A prefix in the middle of a word is a coincidence in encoded data.
    let has_service_token = |(prefix, length): &(&str, usize)| {
        let starts_word = |at: usize| !text[..at].ends_with(|char| is_token_part(char) || "+/\n".contains(char));
        text.match_indices(prefix).any(|(at, _)| starts_word(at)) && has_token(prefix, *length)
    };
    (has_private_key(text) || SERVICE_TOKENS.iter().any(has_service_token)).then_some(CredentialPolicy::Warn)
}

/// Whether a header of PEM is followed by a line of Base64. Code that only parses keys has the header alone.
fn has_private_key(text: &str) -> bool {
    const LINE_LENGTH: usize = 40;
    const MAX_DISTANCE: usize = 256;
    text.split(PEM_START).skip(1).filter_map(|rest| rest.split_once("-----")).any(|(label, body)| {
        let start = &body.as_bytes()[..body.len().min(MAX_DISTANCE)];
        let mut lines = start.split(|byte| !byte.is_ascii_alphanumeric() && !b"+/".contains(byte));
        label.contains("PRIVATE KEY") && lines.any(|line| line.len() >= LINE_LENGTH)
    })
}

#[cfg(test)]
mod tests {
    use super::{
        CredentialPolicy::{LeaveOut, Warn},
        *,
    };

    fn judge(name: &str, content: &str) -> Option<CredentialPolicy> {
        classify(Path::new(name), || Ok(content.as_bytes()))
    }

    #[test]
    fn names_are_recognised_in_any_case_and_folder() {
        let of_tools = ".env .env.local .env-prod production.env production.env.bak staging.env~ env.production .envrc \
                        .dev.vars .dev.vars.staging .npmrc .netrc .pypirc .aws/credentials .ssh/id_rsa .kube/config \
                        .docker/config.json .config/gcloud/a.db .envs/.production/.django a.tfstate.backup";
        let suspicious = "server.key a.p12 credentials.json client_secret_1.json secrets.toml api-token github.token \
                          token.txt env.json .htpasswd prod.auto.tfvars.json local.settings.json \
                          .flaskenv .yarnrc.yml";
        let harmless = "env.py app.env.ts env.d.ts environment.yml token.py tokens.json secrets.js ca.pem \
                        .docker/Dockerfile keyboard.json";
        for (names, expected) in [(of_tools, Some(LeaveOut)), (suspicious, Some(Warn)), (harmless, None)] {
            for name in names.split_whitespace() {
                for name in [name.to_owned(), name.to_uppercase(), format!("a/b/{name}")] {
                    assert_eq!(judge(&name, ""), expected, "{name}");
                }
            }
        }
        assert_eq!(judge(".env copy", ""), Some(LeaveOut));
    }

    #[test]
    fn keys_and_tokens_are_recognised_under_any_name() {
        let line = "A1b2".repeat(16);
        let pem = |label: &str| format!("-----BEGIN {label}-----\r\n{line}\r\n-----END {label}-----\r\n");
        let token = format!("onrush-token.ci.{line}.{line}");
        for (content, expected) in [
            (pem("CERTIFICATE"), None),
            (pem("CERTIFICATE") + &pem("EC PRIVATE KEY"), Some(Warn)),
            (format!("{{\"private_key\": {:?}}}", pem("PRIVATE KEY")), Some(Warn)),
            ("HEADER = '-----BEGIN PRIVATE KEY-----'".to_owned(), None),
            (format!("\u{feff}{token}\r\n"), Some(LeaveOut)),
            (format!("TOKEN = '{token}'"), Some(Warn)),
            ("a token starts with onrush-token.NAME".to_owned(), None),
            (format!("id = AKIA{}", "B".repeat(16)), Some(Warn)),
            (format!("{line}AKIA{line}"), None),
        ] {
            assert_eq!(judge("notes", &content), expected, "{content}");
        }
    }

    #[test]
    fn the_content_clears_a_suspicious_name_only_if_it_is_known_to_be_public() {
        let public = "-----BEGIN PGP PUBLIC KEY BLOCK-----\nAAAA\n-----END PGP PUBLIC KEY BLOCK-----\n";
        for (name, content, expected) in [
            ("pgp.key", public, None),
            ("pgp.key", &*format!("{public}-----BEGIN OpenVPN Static key V1-----"), Some(Warn)),
            ("credentials.json", r#"{"title": "Your logins", "form": {"save": "Save", "hint": "密码"}}"#, None),
            ("locales/de/credentials.json", r#"{"password": "Passwort"}"#, None),
            ("locales/credentials.json", r#"{"password": "a1b2c3"}"#, Some(Warn)),
            ("credentials.json", r#"{"password": "correct horse battery"}"#, Some(Warn)),
            ("credentials.json", r#"{"user": "Ada Lovelace", "password": "engine"}"#, Some(Warn)),
        ] {
            assert_eq!(judge(name, content), expected, "{content}");
        }
    }

    #[test]
    fn libraries_keep_the_files_that_they_may_read() {
        let key = format!("-----BEGIN PRIVATE KEY-----\n{}", "A".repeat(64));
        assert_eq!(judge("node_modules/a/.npmrc", ""), Some(LeaveOut));
        assert_eq!(judge("site-packages/a/default.env", ""), Some(Warn));
        assert_eq!(judge("site-packages/a/test.pem", &key), Some(Warn));
        assert_eq!(judge("site-packages/a/example.py", &key), None);
        assert_eq!(judge("site-packages/a/credentials.json", ""), None);
        assert_eq!(judge(".env/lib/site-packages/a.py", ""), None);
    }
}
