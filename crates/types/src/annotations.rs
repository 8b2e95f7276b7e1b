//! Annotations: data that clients keep with a function, a version, a release or an alias. The platform ignores it,
//! apart from the names that programs know from the AWS Lambda API.

use std::collections::BTreeMap;

/// Values by name. A client that writes several begins their names with a prefix of its own, such as `lambda.`.
pub type Annotations = BTreeMap<String, String>;

/// Begins the annotations of versions that were deployed over the AWS Lambda API.
pub const LAMBDA_PREFIX: &str = "lambda.";

/// The annotation with the image of a version that was deployed over the OpenFaaS API.
pub const OPENFAAS_IMAGE: &str = "openfaas.image";

/// The annotation with a function's name in that API, if it is not a label.
pub const LAMBDA_FUNCTION_NAME: &str = "lambda.FunctionName";

/// Maximum number of annotations of one object.
const MAX_ANNOTATIONS: usize = 256;

/// Maximum size of all names and values of one object.
const MAX_BYTES: usize = 64 << 10;

/// What is wrong with annotations; none means that they may be committed. The text becomes part of the replicated
/// outcome of a refused command: builds that run at the same time must produce the same one.
pub fn annotation_problem(annotations: &Annotations) -> Option<String> {
    if annotations.keys().any(String::is_empty) {
        return Some("a name must not be empty".to_owned());
    }
    if annotations.len() > MAX_ANNOTATIONS {
        return Some(format!("at most {MAX_ANNOTATIONS}, not {}", annotations.len()));
    }
    let bytes: usize = annotations.iter().map(|(name, value)| name.len() + value.len()).sum();
    (bytes > MAX_BYTES).then(|| format!("at most {} KiB in all, not {bytes} bytes", MAX_BYTES >> 10))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn annotations_are_bounded_by_number_and_by_size() {
        let pairs = |count: usize, bytes: usize| (0..count).map(|n| (n.to_string(), "x".repeat(bytes))).collect();
        assert_eq!(annotation_problem(&pairs(MAX_ANNOTATIONS, 1)), None);
        let unnamed = Annotations::from([(String::new(), String::new())]);
        for bad in [pairs(MAX_ANNOTATIONS + 1, 1), pairs(2, MAX_BYTES / 2), unnamed] {
            assert!(annotation_problem(&bad).is_some());
        }
    }
}
