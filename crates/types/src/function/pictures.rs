//! `pictures`: the function's pictures are resized and rendered by the nodes.

use std::fmt;

use serde::{
    Deserialize, Deserializer, Serialize,
    de::{self, value::MapAccessDeserializer},
};
use utoipa::ToSchema;

use crate::EgressRule;

/// The most entries of each list.
const MAX_ENTRIES: usize = 32;

/// No request gets a file of an archive whose path has this.
pub const PRIVATE_FILE_MARK: &str = "\u{1}";

/// What `/cdn-cgi/image/` and `env.IMAGES` may do for a function. `true` stands for the defaults.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Pictures {
    /// The widths that URLs get; others are rounded up. Default: any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub widths: Vec<u32>,
    /// The qualities that URLs get; others get the nearest. Default: any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub qualities: Vec<u32>,
    /// Other hosts that sources may come from, such as `https://cdn.example.com`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remote: Vec<String>,
    /// Fonts for SVG: paths among the function's static files or, without a leading slash, files of the project, which
    /// are never served. The first is the default.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fonts: Vec<String>,
    /// The language of text without a `lang`, such as `zh-CN`. It chooses the forms of letters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub language: Option<String>,
}

impl Pictures {
    /// The name of the binding in scripts.
    pub const BINDING: &str = "IMAGES";
    /// The longest side of a result, in pixels.
    pub const MAX_SIDE: u32 = 8_192;

    /// The fonts that are files of the project.
    pub fn private_fonts(&self) -> impl Iterator<Item = &String> {
        self.fonts.iter().filter(|font| !font.starts_with('/'))
    }

    /// The path of a font in the archive of the static files.
    pub fn path_in_archive(font: &str) -> String {
        match font.starts_with('/') {
            true => font.to_owned(),
            false => format!("/{PRIVATE_FILE_MARK}{}", font.replace(['/', '\\'], PRIVATE_FILE_MARK)),
        }
    }

    /// Reads `true`, `false` or a table.
    ///
    /// # Errors
    /// The value is none of these.
    pub fn deserialize_setting<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Self>, D::Error> {
        deserializer.deserialize_any(SettingVisitor)
    }

    /// What is wrong with the lists, and what is allowed.
    pub(super) fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        let Self { widths, qualities, remote, fonts, language } = self;
        if [widths.len(), qualities.len(), remote.len(), fonts.len()].iter().any(|length| *length > MAX_ENTRIES) {
            problems.push(format!("a list has at most {MAX_ENTRIES} entries"));
        }
        if let Some(width) = widths.iter().find(|width| !(1..=Self::MAX_SIDE).contains(width)) {
            problems.push(format!("widths must be between 1 and {}, not {width}", Self::MAX_SIDE));
        }
        if let Some(quality) = qualities.iter().find(|quality| !(1..=100).contains(*quality)) {
            problems.push(format!("qualities must be between 1 and 100, not {quality}"));
        }
        for entry in remote {
            problems.extend(EgressRule::parse_http(entry).err().map(|why| format!("remote: {entry:?}: {why}")));
        }
        for path in fonts.iter().filter(|path| !is_font_path(path)) {
            problems.push(format!(
                "fonts: {path:?}: expected a path that ends in .ttf, .otf or .ttc: of a static file, such as \
                 \"/fonts/Inter.ttf\", or of a file of the project, such as \"fonts/Inter.ttf\""
            ));
        }
        if let Some(language) = language.as_ref().filter(|language| !is_language_tag(language)) {
            problems.push(format!("language: {language:?}: expected a tag such as \"ja\" or \"zh-CN\""));
        }
        problems
    }
}

fn is_font_path(path: &str) -> bool {
    let extension = path.rsplit_once('.').map_or("", |(_, extension)| extension);
    path.len() <= 256 && ["ttf", "otf", "ttc"].contains(&&*extension.to_ascii_lowercase())
}

fn is_language_tag(text: &str) -> bool {
    let is_subtag = |part: &str| (1..=8).contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let has_language = text.split(['-', '_']).next().is_some_and(|first| matches!(first.len(), 2 | 3));
    has_language && text.len() <= 35 && text.split(['-', '_']).all(is_subtag)
}

struct SettingVisitor;

impl<'de> de::Visitor<'de> for SettingVisitor {
    type Value = Option<Pictures>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("true, false, or a table with widths, qualities, remote, fonts or language")
    }

    fn visit_bool<E: de::Error>(self, is_enabled: bool) -> Result<Self::Value, E> {
        Ok(is_enabled.then(Pictures::default))
    }

    fn visit_unit<E: de::Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        Pictures::deserialize(MapAccessDeserializer::new(map)).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ArtifactRef, Digest, FunctionSpec, RuntimeKind};

    fn read(json: &str) -> Result<Option<Pictures>, serde_json::Error> {
        Pictures::deserialize_setting(&mut serde_json::Deserializer::from_str(json))
    }

    #[test]
    fn the_setting_is_a_boolean_or_a_table() {
        assert_eq!(read("true").unwrap(), Some(Pictures::default()));
        assert_eq!(read("false").unwrap(), None);
        assert_eq!(read(r#"{"widths": [320]}"#).unwrap().unwrap().widths, [320]);
        assert!(read(r#"{"width": [320]}"#).unwrap_err().to_string().contains("unknown field `width`"));
        assert!(read("1").unwrap_err().to_string().contains("true, false, or a table"));
    }

    #[test]
    fn what_cannot_work_is_a_problem_of_the_spec() {
        let problems = |json, store: &str| {
            let plain = FunctionSpec::new(RuntimeKind::Js, ArtifactRef { digest: Digest([7; 32]), size: 1 });
            let spec = FunctionSpec { pictures: read(json).unwrap(), stores: vec![store.to_owned()], ..plain };
            spec.problems().iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
        };
        assert_eq!(problems("true", "photos"), "");
        assert_eq!(problems("false", "images"), "");
        for (json, store, expected) in [
            ("true", "images", "stores has \"images\""),
            (r#"{"widths": [0]}"#, "photos", "widths must be"),
            (r#"{"qualities": [101]}"#, "photos", "qualities must be"),
            (r#"{"remote": ["cdn.example.com"]}"#, "photos", "write scheme://host"),
            (r#"{"fonts": ["/a.woff2"]}"#, "photos", "ends in .ttf"),
        ] {
            assert!(problems(json, store).contains(expected), "{json}: {}", problems(json, store));
        }
    }
}
