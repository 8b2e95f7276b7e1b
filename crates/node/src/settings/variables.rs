//! The names of environment variables, and suggestions for misspelt ones.

use tracing::warn;

const PREFIX: &str = "ONRUSH_";

/// The variables that `onrush start` reads.
pub(super) const NODE_VARIABLES: [&str; 22] = [
    "ONRUSH_NAME",
    "ONRUSH_DATA_DIR",
    "ONRUSH_SEEDS",
    "ONRUSH_GATEWAY_ADDR",
    "ONRUSH_API_ADDR",
    "ONRUSH_PEER_ADDR",
    "ONRUSH_ADVERTISE",
    "ONRUSH_ADVERTISE_GATEWAY",
    "ONRUSH_VOTERS",
    "ONRUSH_ROLES",
    "ONRUSH_EPHEMERAL",
    "ONRUSH_ZONE",
    "ONRUSH_INSECURE",
    "ONRUSH_DENO",
    "ONRUSH_AWS_KEYS",
    "ONRUSH_TLS_CERT",
    "ONRUSH_TLS_KEY",
    "ONRUSH_TLS_API",
    "ONRUSH_AUTHORITY_NAMES",
    "ONRUSH_JOIN_TOKEN",
    "ONRUSH_LOG",
    "ONRUSH_LOG_FORMAT",
];

/// The variables that other commands read.
const CLIENT_VARIABLES: [&str; 5] = ["ONRUSH_API", "ONRUSH_GATEWAY", "ONRUSH_TOKEN", "ONRUSH_CA", "ONRUSH_NAMESPACE"];

/// Wrong names whose spelling is too different for a suggestion. The first follows the flag `--peer`, the second the
/// variables of other programs.
const COMMON_MISTAKES: [(&str, &str); 2] = [("ONRUSH_PEER", "ONRUSH_PEER_ADDR"), ("ONRUSH_LOG_LEVEL", "ONRUSH_LOG")];

/// The minimum similarity of a name and its suggestion: one wrong letter in four.
const MIN_SIMILARITY: f64 = 0.75;

/// Logs a warning for each variable that looks like a misspelt setting. This is not an error, because Kubernetes sets
/// variables such as `ONRUSH_PORT` if there is a service with the name `onrush`.
pub fn warn_of_misspelt_variables() {
    for (variable, _) in std::env::vars_os() {
        let Some(variable) = variable.to_str() else { continue };
        if let Some(suggestion) = suggest_variable(variable) {
            warn!(variable, "unknown variable ignored; is {suggestion} meant?");
        }
    }
}

/// The setting that a misspelt name probably means; none for valid names and those of other programs.
fn suggest_variable(name: &str) -> Option<&'static str> {
    let unprefixed = name.strip_prefix(PREFIX)?;
    if NODE_VARIABLES.iter().chain(&CLIENT_VARIABLES).any(|known| *known == name) {
        return None;
    }
    if let Some((_, meant)) = COMMON_MISTAKES.iter().find(|(mistake, _)| *mistake == name) {
        return Some(*meant);
    }
    let similarity = |known: &str| strsim::normalized_damerau_levenshtein(unprefixed, &known[PREFIX.len()..]);
    let similar = NODE_VARIABLES.iter().map(|known| (similarity(known), *known));
    let similar = similar.filter(|(similarity, _)| *similarity >= MIN_SIMILARITY);
    similar.max_by(|(one, _), (other, _)| one.total_cmp(other)).map(|(_, known)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_settings_get_a_suggestion_and_other_variables_none() {
        for (variable, suggestion) in [
            ("ONRUSH_SEED", "ONRUSH_SEEDS"),
            ("ONRUSH_DATADIR", "ONRUSH_DATA_DIR"),
            ("ONRUSH_ROLE", "ONRUSH_ROLES"),
            ("ONRUSH_JOINTOKEN", "ONRUSH_JOIN_TOKEN"),
            ("ONRUSH_PEER", "ONRUSH_PEER_ADDR"),
            ("ONRUSH_LOG_LEVEL", "ONRUSH_LOG"),
        ] {
            assert_eq!(suggest_variable(variable), Some(suggestion), "{variable}");
        }
        for other in [
            "ONRUSH_SEEDS",
            "ONRUSH_API",
            "ONRUSH_PORT",
            "ONRUSH_SERVICE_HOST",
            "ONRUSH_SERVICE_PORT",
            "ONRUSH_PORT_7070_TCP_ADDR",
            "ONRUSH_API_PORT",
            "ONRUSH_GATEWAY_PORT",
            "ONRUSH_PEER_PORT",
            "ONRUSH_IMAGE",
            "SEED",
        ] {
            assert_eq!(suggest_variable(other), None, "{other}");
        }
    }
}
