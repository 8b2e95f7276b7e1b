//! Recognizes path patterns of other routers, such as `/users/:id`, which would match nothing but their own text.

/// What to write instead of a path with such a pattern; `None` if it has none.
pub fn explain_foreign_pattern(path: &str) -> Option<String> {
    let segments: Vec<&str> = path.split('/').collect();
    let (at, pattern) = segments.iter().enumerate().find_map(|(at, segment)| Some((at, find_pattern(segment)?)))?;
    let is_last = at + 1 == segments.len();
    let parameter = match pattern {
        ForeignPattern::Rest(name) if is_last => format!("{{*{}}}", parameter_name(name, "rest")),
        ForeignPattern::Rest(name) | ForeignPattern::Segment(name) => format!("{{{}}}", parameter_name(name, "name")),
    };
    let wrong = segments[at];
    let mut corrected = segments;
    corrected[at] = &parameter;
    Some(format!(
        "{wrong:?} is not a parameter here and matches only itself: write {:?}. (A literal '*' is %2A, ':' is %3A)",
        corrected.join("/")
    ))
}

/// A parameter in the syntax of another router.
enum ForeignPattern<'a> {
    /// `*`, `**`, `...` or `*name`: the rest of the path.
    Rest(&'a str),
    /// `:name`, `<name>` or `<int:name>`: one segment.
    Segment(&'a str),
}

fn find_pattern(segment: &str) -> Option<ForeignPattern<'_>> {
    if let Some(name) = segment.strip_prefix(':') {
        return Some(ForeignPattern::Segment(name));
    }
    if let Some(name) = segment.strip_prefix('<').and_then(|segment| segment.strip_suffix('>')) {
        let (_, name) = name.rsplit_once(':').unwrap_or(("", name));
        return Some(ForeignPattern::Segment(name));
    }
    if matches!(segment, "..." | "(.*)" | ".*") {
        return Some(ForeignPattern::Rest(""));
    }
    // Also `files*`, which some servers understand as a prefix. `{*name}` is a parameter of Onrush.
    let (_, name) = segment.split_once('*').filter(|_| !segment.starts_with('{'))?;
    Some(ForeignPattern::Rest(name.trim_start_matches('*')))
}

/// The name with the characters that names of parameters can have.
fn parameter_name(name: &str, default: &str) -> String {
    let name: String = name.chars().map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '_' }).collect();
    if name.starts_with(|first: char| first.is_ascii_alphabetic()) { name } else { default.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_of_other_routers_are_translated() {
        for (path, expected) in [
            ("/hi/*", "/hi/{*rest}"),
            ("/hi/**", "/hi/{*rest}"),
            ("/hi/...", "/hi/{*rest}"),
            ("/files/*path", "/files/{*path}"),
            ("/users/:user-id/cart", "/users/{user_id}/cart"),
            ("/users/<int:id>", "/users/{id}"),
            ("/a/*/b", "/a/{name}/b"),
        ] {
            let why = explain_foreign_pattern(path).expect(path);
            assert!(why.contains(&format!("write {expected:?}")), "{path}: {why}");
        }
        for path in ["/", "/hi/{*rest}", "/v1/things:batch", "/a/{x}", "/100%2A"] {
            assert_eq!(explain_foreign_pattern(path), None);
        }
    }
}
