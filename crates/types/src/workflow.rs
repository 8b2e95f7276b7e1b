//! Workflows: steps over functions that run one after the other.

mod document; // one step as users write it

use std::{fmt, str::FromStr, time::Duration};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Label, LabelError, Qualifier};

/// Maximum number of steps of a workflow.
pub const STEPS_PER_WORKFLOW: usize = 100;

/// Maximum number of elements for which a step with `each` calls its function.
pub const ITEMS_PER_STEP: usize = 1_000;

/// How many of the calls of a step run at the same time, unless it says otherwise.
pub(crate) const CONCURRENCY: usize = 10;

/// The highest concurrency of a step.
const MAX_CONCURRENCY: usize = 100;

/// The same as for functions.
const MAX_RETRIES: u32 = 100;

/// The longest time for which a step waits.
const MAX_WAIT: Duration = Duration::from_hours(90 * 24);

/// Maximum length of a step's path, and of the member that takes a signal.
const MAX_TEXT_BYTES: usize = 256;

/// A workflow's full name; written `name.namespace`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WorkflowName {
    /// The namespace, which is also that of the functions.
    pub namespace: Label,
    /// The name within the namespace.
    pub name: Label,
}

impl WorkflowName {
    /// A name from its parts.
    pub fn new(namespace: Label, name: Label) -> Self {
        Self { namespace, name }
    }
}

impl fmt::Display for WorkflowName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.name, self.namespace)
    }
}

/// The definition of a workflow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SetWorkflow)]
pub struct WorkflowSpec {
    /// The steps in their order. Each gets the body that the one before has returned.
    pub steps: Vec<WorkflowStep>,
    /// Whether only bodies with a JSON type, or with none, become JSON in arrays and members. Not set by users: see
    /// [`Self::replacing`].
    #[serde(skip)]
    pub follows_types: bool,
}

/// A [`WorkflowSpec`] as it is stored.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredWorkflow {
    steps: Vec<WorkflowStep>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    follows_types: bool,
}

impl From<&WorkflowSpec> for StoredWorkflow {
    fn from(spec: &WorkflowSpec) -> Self {
        Self { steps: spec.steps.clone(), follows_types: spec.follows_types }
    }
}

impl From<StoredWorkflow> for WorkflowSpec {
    fn from(StoredWorkflow { steps, follows_types }: StoredWorkflow) -> Self {
        Self { steps, follows_types }
    }
}

/// A step. Users write the name of a function, or a table such as `{ each = "thumbnail" }`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WorkflowStep {
    /// Calls a function.
    Call {
        /// The function.
        function: StepFunction,
        /// Replaces the retries of the function.
        retries: Option<u32>,
    },
    /// Calls a function for each element of a JSON array, and returns the replies as an array.
    Each {
        /// The function.
        function: StepFunction,
        /// How many calls run at the same time.
        concurrency: usize,
        /// Replaces the retries of the function.
        retries: Option<u32>,
    },
    /// Calls several functions with the same body, and returns their replies as a JSON array.
    All {
        /// The functions.
        functions: Vec<StepFunction>,
        /// Replaces the retries of the functions.
        retries: Option<u32>,
    },
    /// Waits, and returns what it got.
    Wait(Duration),
    /// Waits for an event from outside, and returns its body.
    Signal {
        /// The name that the event has to have.
        name: Label,
        /// After this time, the step fails.
        timeout: Option<Duration>,
        /// The step returns its input, a JSON object, with the signal's body as the member of this name.
        into: Option<String>,
    },
}

/// A function of the workflow's namespace; written `name[@version][/path]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepFunction {
    /// The name.
    pub name: Label,
    /// Which version of it.
    pub qualifier: Qualifier,
    /// The path and query that the function sees; none for `/`.
    pub path: Option<String>,
}

impl FromStr for StepFunction {
    type Err = LabelError;

    fn from_str(text: &str) -> Result<Self, LabelError> {
        let (text, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        let (name, qualifier) = match text.split_once('@') {
            Some((name, qualifier)) => (name, qualifier.parse()?),
            None => (text, Qualifier::Latest),
        };
        Ok(Self { name: name.parse()?, qualifier, path: (path.len() > 1).then(|| path.to_owned()) })
    }
}

impl fmt::Display for StepFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.as_deref().unwrap_or_default();
        match &self.qualifier {
            Qualifier::Latest => write!(f, "{}{path}", self.name),
            Qualifier::Version(_) | Qualifier::Alias(_) => write!(f, "{}@{}{path}", self.name, self.qualifier),
        }
    }
}

/// What the step does, in a few words.
impl fmt::Display for WorkflowStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Call { function, .. } => function.fmt(f),
            Self::Each { function, .. } => write!(f, "each {function}"),
            Self::All { functions, .. } => {
                let names: Vec<_> = functions.iter().map(ToString::to_string).collect();
                write!(f, "all {}", names.join(", "))
            }
            Self::Wait(duration) => write!(f, "wait {}", humantime::format_duration(*duration)),
            Self::Signal { name, .. } => write!(f, "signal {name}"),
        }
    }
}

impl WorkflowSpec {
    /// The definition to store in place of `deployed`. Unchanged steps keep their rule, because their functions may
    /// rely on it.
    #[must_use]
    pub fn replacing(&self, deployed: Option<&Self>) -> Self {
        match deployed {
            Some(deployed) if deployed.steps == self.steps => deployed.clone(),
            _ => Self { steps: self.steps.clone(), follows_types: true },
        }
    }

    /// All problems, each with its step; empty means that the workflow is valid.
    pub fn problems(&self) -> Vec<String> {
        if !(1..=STEPS_PER_WORKFLOW).contains(&self.steps.len()) {
            return vec![format!("steps: expected 1 to {STEPS_PER_WORKFLOW} steps, not {}", self.steps.len())];
        }
        let problem = |(at, step): (usize, &WorkflowStep)| {
            let signal = step.signal();
            let is_repeated = signal.is_some() && self.steps[..at].iter().any(|earlier| earlier.signal() == signal);
            let repeated = || is_repeated.then(|| "signal: an earlier step waits for the same one".to_owned());
            let why = step.problem().or_else(|| step.text_problem()).or_else(repeated)?;
            Some(format!("steps[{at}]: {why}"))
        };
        self.steps.iter().enumerate().filter_map(problem).collect()
    }
}

impl WorkflowStep {
    /// The functions that the step calls.
    pub fn functions(&self) -> &[StepFunction] {
        match self {
            Self::Call { function, .. } | Self::Each { function, .. } => std::slice::from_ref(function),
            Self::All { functions, .. } => functions,
            Self::Wait(_) | Self::Signal { .. } => &[],
        }
    }

    /// The signal for which the step waits.
    pub const fn signal(&self) -> Option<&Label> {
        match self {
            Self::Signal { name, .. } => Some(name),
            Self::Call { .. } | Self::Each { .. } | Self::All { .. } | Self::Wait(_) => None,
        }
    }

    /// How often its calls are repeated after a failure, if the step says so.
    pub const fn retries(&self) -> Option<u32> {
        match self {
            Self::Call { retries, .. } | Self::Each { retries, .. } | Self::All { retries, .. } => *retries,
            Self::Wait(_) | Self::Signal { .. } => None,
        }
    }

    /// The time that the step says it may wait: its `wait`, or the `timeout` of its signal.
    pub fn declared_wait(&self) -> Duration {
        match self {
            Self::Wait(duration) => *duration,
            Self::Signal { timeout, .. } => timeout.unwrap_or_default(),
            Self::Call { .. } | Self::Each { .. } | Self::All { .. } => Duration::ZERO,
        }
    }

    fn text_problem(&self) -> Option<String> {
        if let Self::Signal { into: Some(member), .. } = self
            && !(1..=MAX_TEXT_BYTES).contains(&member.len())
        {
            return Some(format!("into: must be a name of 1 to {MAX_TEXT_BYTES} bytes"));
        }

        let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"#\"<>`".contains(&byte);
        let is_valid = |path: &str| path.len() <= MAX_TEXT_BYTES && path.bytes().all(is_allowed);
        let mut paths = self.functions().iter().filter_map(|function| function.path.as_deref());
        let why =
            || format!("path: must be a path of at most {MAX_TEXT_BYTES} bytes without spaces, such as /jobs/mail");
        (!paths.all(is_valid)).then(why)
    }

    fn problem(&self) -> Option<String> {
        let check = |holds: bool, why: &dyn Fn() -> String| (!holds).then(why);
        let check_retries = |retries: Option<u32>| {
            check(retries.unwrap_or_default() <= MAX_RETRIES, &|| format!("retries: at most {MAX_RETRIES}"))
        };
        let check_time = |key: &str, time: Duration| {
            let is_valid = !time.is_zero() && time <= MAX_WAIT;
            check(is_valid, &|| {
                format!("{key}: must be above 0 and at most 90 days, not {}", humantime::format_duration(time))
            })
        };
        match self {
            Self::Call { retries, .. } => check_retries(*retries),
            Self::Each { concurrency, retries, .. } => check_retries(*retries).or_else(|| {
                let is_valid = (1..=MAX_CONCURRENCY).contains(concurrency);
                check(is_valid, &|| format!("concurrency: must be between 1 and {MAX_CONCURRENCY}"))
            }),
            Self::All { functions, retries } => check_retries(*retries).or_else(|| {
                let is_valid = (1..=CONCURRENCY).contains(&functions.len());
                check(is_valid, &|| format!("all: expected 1 to {CONCURRENCY} functions"))
            }),
            Self::Wait(duration) => check_time("wait", *duration),
            Self::Signal { timeout, .. } => timeout.and_then(|timeout| check_time("timeout", timeout)),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn problems(steps: &serde_json::Value) -> Vec<String> {
        serde_json::from_value::<WorkflowSpec>(json!({ "steps": steps })).unwrap().problems()
    }

    #[test]
    fn limits_are_checked_with_the_place_of_the_step() {
        assert!(problems(&json!(["a", { "each": "b" }, { "all": ["c", "d@3"] }, { "wait": "10m" }])).is_empty());
        for (steps, words) in [
            (json!([]), "steps: expected 1 to 100"),
            (json!(vec!["a"; 101]), "not 101"),
            (json!(["a", { "function": "b", "retries": 101 }]), "steps[1]: retries: at most 100"),
            (json!([{ "each": "b", "concurrency": 0 }]), "steps[0]: concurrency: must be between 1 and 100"),
            (json!([{ "all": [] }]), "steps[0]: all: expected 1 to 10"),
            (json!([{ "wait": "0s" }]), "steps[0]: wait: must be above 0"),
            (json!([{ "signal": "ok", "timeout": "91days" }]), "steps[0]: timeout: must be above 0"),
            (json!([{ "signal": "ok" }, "a", { "signal": "ok" }]), "steps[2]: signal: an earlier step"),
        ] {
            let found = problems(&steps);
            assert!(found.len() == 1 && found[0].contains(words), "{steps}: {found:?}");
        }
    }

    #[test]
    fn only_new_steps_follow_content_types() {
        let stored = |text| WorkflowSpec::from(serde_json::from_str::<StoredWorkflow>(text).unwrap());
        let old = stored(r#"{"steps":["a"]}"#);
        assert!(!old.replacing(Some(&old)).follows_types);
        assert!(stored(r#"{"steps":["b"]}"#).replacing(Some(&old)).follows_types);

        let encode = |spec: &WorkflowSpec| json!(StoredWorkflow::from(spec));
        assert_eq!(encode(&old), json!({ "steps": ["a"] }), "an unchanged workflow keeps its bytes");
        assert_eq!(encode(&old.replacing(None)), json!({ "steps": ["a"], "follows_types": true }));
    }

    #[test]
    fn a_step_is_described_in_a_few_words() {
        let steps = json!([
            "a@live", { "each": "b" }, { "all": ["c", "d"] }, { "wait": "90s" }, { "signal": "paid" },
        ]);
        let steps: Vec<WorkflowStep> = serde_json::from_value(steps).unwrap();
        let texts: Vec<_> = steps.iter().map(ToString::to_string).collect();
        assert_eq!(texts, ["a@live", "each b", "all c, d", "wait 1m 30s", "signal paid"]);
        assert_eq!(steps[2].functions().len(), 2);
    }
}
