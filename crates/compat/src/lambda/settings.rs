//! Settings of a function. Settings with a meaning in Onrush change the function's spec; others are stored as
//! annotations and returned; settings that a function would depend on, but that Onrush does not support, are refused.

use std::{collections::BTreeMap, time::Duration};

use onrush_lambda::{ClientRegion, LambdaError};
use onrush_types::{Annotations, FunctionSpec, LAMBDA_FUNCTION_NAME, LAMBDA_PREFIX, Label, Limits, RuntimeKind};
use serde_json::{Map, Value};

/// The variable that tells a runtime its handler.
const HANDLER: &str = "_HANDLER";
/// The variable that tells a program the region of the services that it calls: that of the client that created it.
const REGION: &str = "AWS_REGION";
/// Variables that clients cannot set, so that the values of settings are stored there.
pub(super) const SETTING_VARIABLES: [&str; 2] = [HANDLER, REGION];

/// Strings that are stored and returned unchanged.
const STORED_STRINGS: [&str; 5] = ["Runtime", "Role", "Handler", "Description", "KMSKeyArn"];

/// Objects and arrays that are stored and returned unchanged.
const STORED_DOCUMENTS: [&str; 7] = [
    "Architectures",
    "DeadLetterConfig",
    "EphemeralStorage",
    "ImageConfig",
    "LoggingConfig",
    "SnapStart",
    "TracingConfig",
];

/// Settings that are refused, with the alternative.
const UNSUPPORTED: [(&str, &str); 11] = [
    ("Layers", "put what is in them into the function's package"),
    ("VpcConfig", "functions have no network of their own"),
    ("FileSystemConfigs", "Onrush has no shared file systems"),
    ("CodeSigningConfigArn", "code is not checked for signatures"),
    ("CapacityProviderConfig", "functions run on the cluster's own nodes"),
    ("DurableConfig", "calls are not durable"),
    ("TenancyConfig", "deploy a function for each tenant"),
    ("FunctionScalingConfig", "processes are started and stopped by demand"),
    ("AcceleratorConfig", "functions have no GPUs"),
    ("RuntimeConfig", "put the runtime into the function's package"),
    ("PublishTo", "publish a version, and set an alias to it"),
];

/// Members with a meaning of their own, here or for the operation.
const OTHERS: [&str; 6] = ["Environment", "FunctionName", "MemorySize", "PackageType", "RevisionId", "Timeout"];

/// Lambda's variables that nodes set for every program, whatever values the function's own environment has for them.
pub const LAMBDA_VARIABLES: [&str; 9] = [
    "AWS_LAMBDA_FUNCTION_MEMORY_SIZE",
    "AWS_LAMBDA_FUNCTION_NAME",
    "AWS_LAMBDA_FUNCTION_VERSION",
    "AWS_LAMBDA_INITIALIZATION_TYPE",
    "AWS_LAMBDA_LOG_GROUP_NAME",
    "AWS_LAMBDA_LOG_STREAM_NAME",
    "AWS_LAMBDA_MAX_CONCURRENCY",
    "LAMBDA_RUNTIME_DIR",
    "LAMBDA_TASK_ROOT",
];

/// Variables that AWS reserves besides [`LAMBDA_VARIABLES`]. Functions do not get credentials from `Role`, so clients
/// may set those, unlike in AWS.
const RESERVED_VARIABLES: [&str; 6] =
    [HANDLER, "_X_AMZN_TRACE_ID", "AWS_DEFAULT_REGION", "AWS_EXECUTION_ENV", "AWS_LAMBDA_RUNTIME_API", REGION];

const MAX_ENVIRONMENT_BYTES: usize = 4 << 10;

/// The annotation that stores a member.
pub(super) fn annotation_key(member: &str) -> String {
    format!("{LAMBDA_PREFIX}{member}")
}

/// The stored settings by member.
pub(super) fn stored_settings(annotations: &Annotations) -> BTreeMap<String, Value> {
    let own = annotations.iter().filter_map(|(key, text)| Some((key.strip_prefix(LAMBDA_PREFIX)?, text)));
    let read = |(member, text): (&str, &String)| {
        let is_json = member == "CodeSize" || STORED_DOCUMENTS.contains(&member);
        let value = if is_json { serde_json::from_str(text).ok() } else { None };
        (member.to_owned(), value.unwrap_or_else(|| text.as_str().into()))
    };
    own.map(read).collect()
}

/// AWS's defaults.
pub(super) fn default_limits() -> Limits {
    Limits { timeout: Duration::from_secs(3), ..Limits::default() }
}

/// Applies settings to a spec. Members that are missing stay as they are.
pub(super) fn apply_settings(settings: &Map<String, Value>, spec: &mut FunctionSpec) -> Result<(), LambdaError> {
    check_supported(settings)?;
    check_package_type(settings, spec)?;
    if let Some(seconds) = integer(settings, "Timeout", 1..=900)? {
        spec.limits.timeout = Duration::from_secs(seconds);
    }
    if let Some(mebibytes) = integer(settings, "MemorySize", 1..=4_096)? {
        spec.limits.memory = mebibytes << 20;
    }
    if let Some(environment) = settings.get("Environment") {
        let mut variables = parse_environment(environment)?;
        variables.extend(SETTING_VARIABLES.iter().filter_map(|name| spec.environment.remove_entry(*name)));
        spec.environment = variables;
    }
    if let Some(role) = settings.get("Role").and_then(Value::as_str).filter(|role| !is_role(role)) {
        let rule = "Member must satisfy regular expression pattern: \
                    arn:(aws[a-zA-Z-]*)?:iam::\\d{12}:role/?[a-zA-Z_0-9+=,.@\\-_/]+";
        return Err(LambdaError::constraint_violation(role, "role", rule));
    }
    check_architectures(settings, spec.runtime)?;
    let strings =
        STORED_STRINGS.iter().filter_map(|member| Some((*member, settings.get(*member)?.as_str()?.to_owned())));
    spec.annotations.extend(strings.map(|(member, text)| (annotation_key(member), text)));
    for member in STORED_DOCUMENTS {
        match settings.get(member) {
            None | Some(Value::Null) => {}
            // Clients clear a setting in this way, such as a dead-letter queue.
            Some(empty) if is_empty(empty) => drop(spec.annotations.remove(&annotation_key(member))),
            Some(document) => drop(spec.annotations.insert(annotation_key(member), document.to_string())),
        }
    }
    if let (Some(handler), RuntimeKind::Process) = (spec.annotations.get(&annotation_key("Handler")), spec.runtime) {
        spec.environment.insert(HANDLER.to_owned(), handler.clone());
    }
    apply_managed_runtime(settings, spec)
}

fn check_package_type(settings: &Map<String, Value>, spec: &FunctionSpec) -> Result<(), LambdaError> {
    let expected = if spec.is_image() { "Image" } else { "Zip" };
    if let Some(kind) = settings.get("PackageType").and_then(Value::as_str).filter(|kind| *kind != expected) {
        return Err(LambdaError::invalid_parameter(format!("PackageType: expected {expected}, not {kind}")));
    }
    match settings.get("ImageConfig").filter(|config| !is_empty(config)) {
        Some(_) if !spec.is_image() => {
            Err(LambdaError::invalid_parameter("ImageConfig: only images have this setting"))
        }
        Some(_) | None => Ok(()),
    }
}

/// `Runtime` and `Handler` have an effect only if the package has no program of its own.
fn apply_managed_runtime(settings: &Map<String, Value>, spec: &mut FunctionSpec) -> Result<(), LambdaError> {
    let process = &mut spec.process;
    if process.managed.is_none() || process.command.is_some() {
        return Ok(());
    }
    if let Some(name) = settings.get("Runtime").and_then(Value::as_str) {
        let managed = name.parse().map_err(|why| LambdaError::invalid_parameter(format!("Runtime: {why}")))?;
        if process.managed.replace(managed) != Some(managed) {
            // The deploy finds the base image of the new runtime.
            process.image = None;
        }
    }
    process.handler = spec.annotations.get(&annotation_key("Handler")).cloned().or(process.handler.take());
    Ok(())
}

/// Stores what a program sees of the client that creates it: the client's name for the function, and its region.
pub(super) fn store_identity(spec: &mut FunctionSpec, name: &str, region: &ClientRegion) {
    if name.parse::<Label>().is_err() {
        spec.annotations.insert(LAMBDA_FUNCTION_NAME.to_owned(), name.to_owned());
    }
    if spec.runtime == RuntimeKind::Process {
        spec.environment.insert(REGION.to_owned(), region.as_str().to_owned());
    }
}

/// Refuses settings that Onrush does not know, because a function could depend on them.
pub(super) fn check_supported(settings: &Map<String, Value>) -> Result<(), LambdaError> {
    let is_known = |member: &str| {
        STORED_STRINGS.contains(&member) || STORED_DOCUMENTS.contains(&member) || OTHERS.contains(&member)
    };
    let unknown = settings.iter().find(|(member, value)| !is_known(member) && !is_empty(value));
    let Some((member, _)) = unknown else { return Ok(()) };
    let alternative = UNSUPPORTED.iter().find(|(known, _)| known == member);
    let alternative = alternative.map(|(_, alternative)| format!(": {alternative}")).unwrap_or_default();
    Err(LambdaError::invalid_parameter(format!("{member}: not supported by Onrush{alternative}. Remove the setting")))
}

/// The architecture of this node, in Lambda's spelling.
pub(super) const fn architecture() -> &'static str {
    if cfg!(target_arch = "aarch64") { "arm64" } else { "x86_64" }
}

/// Refuses programs for another processor than this node's. Components run on all.
fn check_architectures(settings: &Map<String, Value>, runtime: RuntimeKind) -> Result<(), LambdaError> {
    let asked = settings.get("Architectures").and_then(|asked| asked.get(0)).and_then(Value::as_str);
    let Some(asked) = asked.filter(|asked| runtime == RuntimeKind::Process && *asked != architecture()) else {
        return Ok(());
    };
    let own = architecture();
    Err(LambdaError::invalid_parameter(format!(
        "Architectures: this node runs programs for {own}, not {asked}. Build the package for {own}, or as a \
         WebAssembly component"
    )))
}

/// Whether a value sets nothing: `null`, `{}`, `[]`, and objects of such values.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(set) => !set,
        Value::Number(_) => false,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.values().all(is_empty),
    }
}

fn integer(
    settings: &Map<String, Value>,
    member: &str,
    range: std::ops::RangeInclusive<u64>,
) -> Result<Option<u64>, LambdaError> {
    let Some(value) = settings.get(member) else { return Ok(None) };
    let number = value.as_u64().filter(|number| range.contains(number));
    number.map(Some).ok_or_else(|| {
        let at = member[..1].to_lowercase() + &member[1..];
        let rule = format!("Member must have value between {} and {}", range.start(), range.end());
        LambdaError::constraint_violation(&value.to_string(), &at, &rule)
    })
}

fn parse_environment(environment: &Value) -> Result<BTreeMap<String, String>, LambdaError> {
    let set = environment.get("Variables").cloned().unwrap_or_else(|| Value::Object(Map::new()));
    let measured = set.to_string();
    let variables: BTreeMap<String, String> =
        serde_json::from_value(set).map_err(|error| LambdaError::invalid_parameter(format!("Environment: {error}")))?;
    if measured.len() > MAX_ENVIRONMENT_BYTES {
        let shown: String = measured.chars().take(200).collect();
        return Err(LambdaError::invalid_parameter(format!(
            "Lambda was unable to configure your environment variables because the environment variables you have \
             provided exceeded the 4KB limit. String measured: {shown}"
        )));
    }
    let names = RESERVED_VARIABLES.into_iter().chain(LAMBDA_VARIABLES);
    let reserved: Vec<_> = names.filter(|name| variables.contains_key(*name)).collect();
    if !reserved.is_empty() {
        return Err(LambdaError::invalid_parameter(format!(
            "Lambda was unable to configure your environment variables because the environment variables you have \
             provided contains reserved keys that are currently not supported for modification. Reserved keys used in \
             this request: {}",
            reserved.join(", ")
        )));
    }
    Ok(variables)
}

fn is_role(text: &str) -> bool {
    let parts: Vec<&str> = text.splitn(6, ':').collect();
    matches!(parts.as_slice(), ["arn", partition, "iam", "", account, role]
        if (partition.is_empty() || partition.starts_with("aws"))
            && account.len() == 12
            && account.bytes().all(|byte| byte.is_ascii_digit())
            && role.strip_prefix("role").is_some_and(|name| !name.is_empty()))
}

#[cfg(test)]
mod tests {
    use onrush_types::{ArtifactRef, Digest};
    use serde_json::json;

    use super::*;

    fn apply(runtime: RuntimeKind, settings: &Value) -> Result<FunctionSpec, String> {
        let mut spec = FunctionSpec::new(runtime, ArtifactRef { digest: Digest([0; 32]), size: 1 });
        spec.annotations.insert(annotation_key("DeadLetterConfig"), r#"{"TargetArn":"arn:aws:sqs:::q"}"#.to_owned());
        let settings = settings.as_object().cloned().unwrap_or_default();
        apply_settings(&settings, &mut spec).map_err(|error| error.message)?;
        Ok(spec)
    }

    #[test]
    fn an_empty_setting_clears_the_stored_one() {
        let key = annotation_key("DeadLetterConfig");
        for (settings, is_kept) in [
            (json!({}), true),
            (json!({ "DeadLetterConfig": null }), true),
            (json!({ "DeadLetterConfig": { "TargetArn": "" } }), false),
            (json!({ "DeadLetterConfig": {} }), false),
        ] {
            let spec = apply(RuntimeKind::Wasm, &settings).unwrap();
            assert_eq!(spec.annotations.contains_key(&key), is_kept, "{settings}");
        }
    }

    #[test]
    fn a_program_keeps_the_name_and_region_of_its_creator() {
        let mut spec = apply(RuntimeKind::Process, &json!({ "Handler": "main" })).unwrap();
        store_identity(&mut spec, "My_Function", &ClientRegion::of_credential("key/20261123/eu-west-3"));
        assert_eq!(spec.annotations[LAMBDA_FUNCTION_NAME], "My_Function");
        let settings = json!({ "Environment": { "Variables": { "A": "b" } } });
        apply_settings(settings.as_object().unwrap(), &mut spec).unwrap();
        let variables: Vec<_> = spec.environment.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(variables, ["A=b", "AWS_REGION=eu-west-3", "_HANDLER=main"]);
    }

    #[test]
    fn variables_that_nodes_would_replace_are_refused() {
        for name in LAMBDA_VARIABLES {
            let settings = json!({ "Environment": { "Variables": { name: "1" } } });
            let why = apply(RuntimeKind::Process, &settings).unwrap_err();
            assert!(why.ends_with(&format!("request: {name}")), "{why}");
        }
    }

    #[test]
    fn programs_for_another_processor_are_refused() {
        let other = json!({ "Architectures": [if architecture() == "arm64" { "x86_64" } else { "arm64" }] });
        assert!(apply(RuntimeKind::Process, &other).unwrap_err().starts_with("Architectures: "));
        assert!(apply(RuntimeKind::Process, &json!({ "Architectures": [architecture()] })).is_ok());
        assert!(apply(RuntimeKind::Wasm, &other).is_ok(), "components run on every processor");
    }

    #[test]
    fn unknown_settings_are_refused_instead_of_ignored() {
        for (settings, words) in [
            (json!({ "AcceleratorConfig": { "AcceleratorMemorySize": 16 } }), "functions have no GPUs"),
            (json!({ "PublishTo": "LATEST_PUBLISHED" }), "PublishTo: not supported by Onrush: "),
            (json!({ "SettingOf2027": "x" }), "SettingOf2027: not supported by Onrush. "),
            (json!({ "Environment": { "Variables": { "AWS_REGION": "eu-west-1" } } }), "request: AWS_REGION"),
        ] {
            let why = apply(RuntimeKind::Wasm, &settings).unwrap_err();
            assert!(why.contains(words), "{why}");
        }
        let empty = json!({ "VpcConfig": { "SubnetIds": [], "SecurityGroupIds": [] }, "SettingOf2027": null });
        assert!(apply(RuntimeKind::Wasm, &empty).is_ok(), "tools also send settings that they do not use");
    }
}
