//! Settings of a function that are valid, but do not do what their author probably expects.

use onrush_compat::LAMBDA_VARIABLES;
use onrush_types::{FunctionSpec, RuntimeKind};

/// A warning for each such setting.
pub(super) fn find_ineffective_settings(spec: &FunctionSpec) -> Vec<String> {
    if spec.fetch_cache && spec.egress.is_empty() {
        return vec!["`fetch-cache` has no effect without `egress`, which lists the hosts that it may call".to_owned()];
    }
    if !spec.engine.is_snapshot() {
        let given = [("warm-up", !spec.warm_up.is_empty()), ("reuse", spec.limits.reuse > 0)].into_iter();
        let names = given.filter_map(|(name, is_given)| is_given.then_some(name));
        return names
            .map(|name| format!("`{name}` has no effect on the engine v8, whose calls share a process. Remove it"))
            .collect();
    }
    if spec.runtime != RuntimeKind::Process || spec.is_image() {
        return Vec::new();
    }
    let replaced = replaced_variables(spec).into_iter();
    let mut warnings: Vec<_> =
        replaced.map(|name| format!("nodes set {name} themselves, so its value has no effect. Remove it")).collect();
    warnings.extend(spec.environment.keys().filter(|name| !is_shell_name(name)).map(|name| {
        format!("a `bootstrap` in sh may drop the variable {name}. Use letters, digits and _, and no digit first")
    }));
    if spec.limits.reuse > 0 {
        warnings.push("`reuse` has no effect on a program, whose processes are always reused. Remove it".to_owned());
    }
    warnings
}

fn is_shell_name(name: &str) -> bool {
    !name.starts_with(|first: char| first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// The names of the function's own variables whose values its program does not see.
fn replaced_variables(spec: &FunctionSpec) -> Vec<&str> {
    let endpoint = if spec.process.http { "PORT" } else { "AWS_LAMBDA_RUNTIME_API" };
    spec.environment
        .keys()
        .map(String::as_str)
        .filter(|name| *name == endpoint || LAMBDA_VARIABLES.contains(name))
        .collect()
}

#[cfg(test)]
mod tests {
    use onrush_types::{ArtifactRef, Digest};

    use super::*;

    #[test]
    fn only_variables_that_nodes_set_for_this_kind_of_function_are_replaced() {
        for (runtime, is_http, expected) in
            [(RuntimeKind::Process, true, "LAMBDA_TASK_ROOT PORT"), (RuntimeKind::Process, false, "LAMBDA_TASK_ROOT")]
        {
            let mut spec = FunctionSpec::new(runtime, ArtifactRef { digest: Digest([1; 32]), size: 9 });
            spec.process.http = is_http;
            for name in ["AWS_REGION", "LAMBDA_TASK_ROOT", "PORT"] {
                spec.environment.insert(name.to_owned(), "1".to_owned());
            }
            assert_eq!(replaced_variables(&spec).join(" "), expected, "{runtime:?}, http: {is_http}");
        }
    }

    #[test]
    fn only_programs_get_warnings_about_reuse_and_variables() {
        let mut spec = FunctionSpec::new(RuntimeKind::Process, ArtifactRef { digest: Digest([1; 32]), size: 9 });
        spec.environment.insert("my_Name2".to_owned(), "1".to_owned());
        assert_eq!(find_ineffective_settings(&spec), [""; 0]);

        spec.limits.reuse = 5;
        spec.environment.extend(["2ND", "MY-VAR", "LAMBDA_TASK_ROOT"].map(|name| (name.to_owned(), "1".to_owned())));
        let warnings = find_ineffective_settings(&spec).join("\n");
        for setting in ["2ND", "MY-VAR", "LAMBDA_TASK_ROOT", "`reuse`"] {
            assert!(warnings.contains(setting), "{setting} is missing in {warnings}");
        }

        spec.runtime = RuntimeKind::Wasm;
        assert_eq!(find_ineffective_settings(&spec), [""; 0]);
    }

    #[test]
    fn v8_has_no_instances_to_reuse() {
        let mut spec = FunctionSpec::new(RuntimeKind::Js, ArtifactRef { digest: Digest([1; 32]), size: 9 });
        spec.limits.reuse = 10;
        assert_eq!(find_ineffective_settings(&spec), [""; 0]);
        spec.engine = onrush_types::ScriptEngine::V8;
        assert!(find_ineffective_settings(&spec)[0].starts_with("`reuse` has no effect"));
    }

    #[test]
    fn the_fetch_cache_needs_egress() {
        let mut spec = FunctionSpec::new(RuntimeKind::Js, ArtifactRef { digest: Digest([1; 32]), size: 9 });
        spec.fetch_cache = true;
        assert!(find_ineffective_settings(&spec)[0].contains("without `egress`"));
        spec.egress.push("https://login.example.com".to_owned());
        assert_eq!(find_ineffective_settings(&spec), [""; 0]);
    }
}
