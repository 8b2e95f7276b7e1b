//! Changes that clients ask for: what they were based on, and what is remembered for a client that repeats one.

use onrush_types::{Annotations, Code, CodedError, Digest, FunctionName, FunctionSpec, VersionNumber};

use crate::{Alias, Catalog, Command};

/// A command with what is known about the request that has caused it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientRequest {
    /// A hash of what the client has sent. The command may differ between repetitions of one request.
    pub fingerprint: Digest,
    /// The functions that the command deploys, as they were when the request began.
    pub seen: Vec<SeenFunction>,
    /// The part of the reply that later catalogs do not show. Only the proposer interprets it.
    pub summary: String,
    /// The change, which is not a request itself.
    pub command: Command,
}

/// The state of a function, as far as deploys and removals change it. Version numbers are never reused, so each of
/// them leads to a new state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeenFunction {
    /// The function.
    pub name: FunctionName,
    /// The highest number that a version of it has had; 0 if it has never existed.
    pub newest: VersionNumber,
    /// False if it was removed, or has never existed.
    pub exists: bool,
}

/// What is remembered of a [`ClientRequest`] beside its outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// See [`ClientRequest::fingerprint`].
    pub fingerprint: Digest,
    /// Whether the request has changed the catalog.
    pub is_changed: bool,
    /// The time of the proposal, in milliseconds since the epoch.
    pub at_ms: u64,
    /// The alias that the request has set, without its annotations.
    pub alias: Option<Box<Alias>>,
    /// See [`ClientRequest::summary`].
    pub summary: String,
}

impl Command {
    /// The command itself, or the command of a client's request.
    pub fn inner(&self) -> &Self {
        if let Self::Requested(request) = self { &request.command } else { self }
    }

    /// The spec that this command gives to a function.
    fn deployed_spec(&self, function: &FunctionName) -> Option<&FunctionSpec> {
        if let Self::ApplyRelease(plan) = self {
            return plan.content.functions.get(&function.name);
        }
        if let Self::PutFunction { spec, .. } = self { Some(spec) } else { None }
    }
}

impl Catalog {
    /// The present state of a function, for [`Catalog::check_unchanged`].
    pub fn see_function(&self, name: &FunctionName) -> SeenFunction {
        let live = self.functions.get(name).map(|function| function.latest.number);
        let newest = live.or_else(|| Some(self.retired.get(name)?.version)).unwrap_or_default();
        SeenFunction { name: name.clone(), newest, exists: live.is_some() }
    }

    /// Checks that a deploy or a release undoes nothing that has happened since it began.
    ///
    /// # Errors
    /// A function was deployed or removed since it was seen, and the command's spec is not the live one.
    pub fn check_unchanged(&self, seen: &[SeenFunction], command: &Command) -> Result<(), CodedError> {
        for before in seen.iter().filter(|before| self.see_function(&before.name) != **before) {
            let name = &before.name;
            let event = match self.functions.get(name) {
                Some(live) if command.deployed_spec(name) == Some(&live.latest.spec) => continue,
                Some(live) => format!("got version {} from another request", live.latest.number),
                None => "was removed".to_owned(),
            };
            let why = format!("{name} {event} while this deploy was running. To deploy anyway, run the command again");
            return Err(CodedError { code: Code::Conflict, why });
        }
        Ok(())
    }

    /// The receipt of a request that was just applied.
    pub(crate) fn issue_receipt(&self, request: &ClientRequest, is_changed: bool, at_ms: u64) -> Receipt {
        let mut alias = None;
        if let Command::SetAlias { name, alias: label, .. } = &request.command {
            let set = self.functions.get(name).and_then(|function| function.aliases.get(label));
            alias = set.map(|set| Box::new(Alias { annotations: Annotations::new(), ..Alias::clone(set) }));
        }
        Receipt { fingerprint: request.fingerprint, is_changed, at_ms, alias, summary: request.summary.clone() }
    }
}
