//! Variables in the environment of a program that nodes replace with values of their own.

use onrush_compat::LAMBDA_VARIABLES;
use onrush_types::{FunctionSpec, RuntimeKind};

/// The names of the function's own variables whose values its program does not see.
pub(super) fn replaced_variables(spec: &FunctionSpec) -> Vec<&str> {
    if spec.runtime != RuntimeKind::Process {
        return Vec::new();
    }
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
        for (runtime, is_http, expected) in [
            (RuntimeKind::Process, true, "LAMBDA_TASK_ROOT PORT"),
            (RuntimeKind::Process, false, "LAMBDA_TASK_ROOT"),
            (RuntimeKind::Wasm, false, ""),
        ] {
            let mut spec = FunctionSpec::new(runtime, ArtifactRef { digest: Digest([1; 32]), size: 9 });
            spec.process.http = is_http;
            for name in ["AWS_REGION", "LAMBDA_TASK_ROOT", "PORT"] {
                spec.environment.insert(name.to_owned(), "1".to_owned());
            }
            assert_eq!(replaced_variables(&spec).join(" "), expected, "{runtime:?}, http: {is_http}");
        }
    }
}
