//! The words by which names tell that something is secret.
//!
//! Each kind of name has words of its own, because a wrong guess has another price for each: a response that is not
//! shared, a path that is cut, a note, or a file that is not published.

/// In names of every kind.
const COMMON: &[&str] = &["apikey", "secret", "token"];

/// In names of values. Harmless files are often named with these, as `password.json` with the texts of a form is.
const OF_VALUES: &[&str] = &["credential", "jwt", "key", "password", "session", "signature"];

/// What a name belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretWords {
    /// Anywhere in the name of a request header, as in `x-apikey`.
    InHeader,
    /// A whole word of a request header's name, as in `x-forwarded-user`.
    OfHeader,
    /// A word of a path or of a route's parameter, in singular.
    OfPath,
    /// A word of a data file's name, as in `client_secret.json`.
    OfFile,
    /// Anywhere in the name of an environment variable.
    InVariable,
}

impl SecretWords {
    /// The words, in lower case.
    #[inline]
    pub fn iter(self) -> impl Iterator<Item = &'static str> {
        let (shared, own): (&[&[&str]], &[&str]) = match self {
            Self::InHeader => (&[COMMON, OF_VALUES], &["auth", "passcode", "passw", "userid", "username"]),
            Self::OfHeader => (&[], HEADER_WORDS),
            Self::OfPath => (&[COMMON, OF_VALUES], PATH_WORDS),
            Self::OfFile => (&[COMMON], FILE_WORDS),
            Self::InVariable => (&[COMMON, OF_VALUES], &["database", "pass"]),
        };
        shared.iter().copied().flatten().chain(own).copied()
    }

    /// Whether this text, in lower case, is one of the words.
    #[inline]
    pub fn has(self, text: &str) -> bool {
        self.iter().any(|word| word == text)
    }

    /// Whether this text, in lower case, contains one of the words.
    #[inline]
    pub fn occur_in(self, text: &str) -> bool {
        self.iter().any(|word| text.contains(word))
    }
}

const HEADER_WORDS: &[&str] = &[
    "assertion",
    "bearer",
    "cert",
    "certificate",
    "cookie",
    "email",
    "hmac",
    "identity",
    "login",
    "oidc",
    "pass",
    "principal",
    "sid",
    "uid",
    "user",
];

const PATH_WORDS: &[&str] = &[
    "activate",
    "confirm",
    "hook",
    "invitation",
    "invite",
    "magic",
    "otp",
    "reset",
    "sig",
    "signed",
    "unsubscribe",
    "verify",
    "webhook",
];

const FILE_WORDS: &[&str] =
    &["credentials", "env", "flaskenv", "htpasswd", "kubeconfig", "passwords", "secrets", "tfvars", "yarnrc"];
