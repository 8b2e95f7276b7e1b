//! "Did you mean ...?": finds the name that was probably meant.

/// Names that are less similar (1 is equal) were not meant.
const MIN_SIMILARITY: f64 = 0.75;

/// The name that is most similar to `wanted`; `None` if none is similar enough.
pub fn find_similar<'a>(wanted: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let similar = known.into_iter().map(|name| (strsim::jaro(wanted, name), name));
    let similar = similar.filter(|(similarity, _)| *similarity >= MIN_SIMILARITY);
    similar.max_by(|one, other| one.0.total_cmp(&other.0)).map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_and_short_forms_are_recognized() {
        let known = ["hello", "environment", "memory", "thumbnail"];
        for (wanted, expected) in
            [("helo", "hello"), ("env", "environment"), ("memroy", "memory"), ("thumbnial", "thumbnail")]
        {
            assert_eq!(find_similar(wanted, known), Some(expected));
        }
        assert_eq!(find_similar("shop", known), None);
    }
}
