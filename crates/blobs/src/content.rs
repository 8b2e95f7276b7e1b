//! What a store contains: it decides the words of messages, and what happens to surplus copies.

/// What a store contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreContent {
    /// Code of functions. A node keeps what it has pulled, because it runs the functions.
    Code,
    /// Objects. They may be large and many, so a node deletes copies that only others should hold.
    Objects,
}

impl StoreContent {
    /// What one blob is called.
    pub(crate) const fn noun(self) -> &'static str {
        match self {
            Self::Code => "artifact",
            Self::Objects => "object",
        }
    }

    /// The section of the settings: `[tune.SECTION]`.
    pub(crate) const fn section(self) -> &'static str {
        match self {
            Self::Code => "artifacts",
            Self::Objects => "objects",
        }
    }

    /// The value of the label `content` in metrics and logs.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Code => "code",
            Self::Objects => "objects",
        }
    }

    /// How users free space.
    pub(crate) const fn advice(self) -> &'static str {
        match self {
            Self::Code => "remove functions that are not needed; their space returns after artifacts.collect-after",
            Self::Objects => {
                "delete objects that are not needed; their space returns within minutes, later for large ones"
            }
        }
    }
}
