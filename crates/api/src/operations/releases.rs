//! Publishing, and aliases.

use std::sync::Arc;

use onrush_catalog::{Alias, Command, Function, Outcome};
use onrush_types::{
    AliasTarget, Annotations, Code, FunctionName, Label, ReleaseNumber, RequestId, Revision, VersionNumber,
};

use super::apps::check_rollback;
use super::is_expected;
use crate::{Api, ApiError, Operation};

/// A request to publish the newest version of a function.
#[derive(Debug, Clone)]
pub struct PublishRequest {
    /// The function.
    pub name: FunctionName,
    /// Annotations of the release.
    pub annotations: Annotations,
    /// Refuses if the function has changed since this revision.
    pub expected: Option<Revision>,
    /// The id of the request; a repeated request returns the first outcome.
    pub request: RequestId,
}

/// A published version.
#[derive(Debug, Clone, Copy)]
pub struct Published {
    /// The number of the release.
    pub release: ReleaseNumber,
    /// Its version.
    pub version: VersionNumber,
    /// The catalog's revision after the request.
    pub revision: Revision,
    /// False if the version was published before.
    pub changed: bool,
}

/// The name of an alias.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AliasName {
    /// The function.
    pub function: FunctionName,
    /// The alias of that function.
    pub alias: Label,
}

/// A request to set an alias.
#[derive(Debug, Clone)]
pub struct AliasRequest {
    /// The alias, which is created if it does not exist.
    pub name: AliasName,
    /// The versions that get its calls.
    pub target: AliasTarget,
    /// New annotations; none to keep the present ones.
    pub annotations: Option<Annotations>,
    /// Refuses if the alias has changed since this revision; 0 stands for a missing alias.
    pub expected: Option<Revision>,
    /// The id of the request; a repeated request returns the first outcome.
    pub request: RequestId,
}

/// The alias after it was set.
#[derive(Debug, Clone)]
pub struct SetAliasOutcome {
    /// The alias.
    pub alias: Arc<Alias>,
    /// The catalog's revision after the request.
    pub revision: Revision,
    /// False if the alias was the same before.
    pub changed: bool,
}

impl Api {
    /// Publishes a function's newest version.
    pub async fn publish(self: &Arc<Self>, publish: PublishRequest) -> Result<Published, ApiError> {
        let PublishRequest { name, annotations, expected, request } = publish;
        let command = Command::Publish { name: name.clone(), annotations, expected };
        let decided = self.decide(request, command).await;
        let (revision, outcome) = decided.map_err(|error| self.mark_outdated_function(error, &name, expected))?;
        let Outcome::Published { release, version, changed } = outcome else { return Err(reused_request(request)) };
        Ok(Published { release, version, revision, changed })
    }

    /// Withdraws a release.
    pub async fn unpublish(
        self: &Arc<Self>,
        name: FunctionName,
        release: ReleaseNumber,
        request: RequestId,
    ) -> Result<Revision, ApiError> {
        self.change(request, Command::RemoveRelease { name, release }).await
    }

    /// Creates an alias, or changes its target. [`ApiError::is_outdated`] tells whether a conflict is due to the
    /// expected revision.
    pub async fn set_alias(self: &Arc<Self>, alias: AliasRequest) -> Result<SetAliasOutcome, ApiError> {
        let AliasRequest { name, target, annotations, expected, request } = alias;
        let AliasName { function, alias } = name.clone();
        let command = Command::SetAlias { name: function, alias, target, annotations, expected };
        let decided = self.decide(request, command).await;
        let (revision, outcome) = decided.map_err(|error| {
            self.mark_outdated(error, |catalog| {
                let alias = catalog.functions.get(&name.function).and_then(|known| known.aliases.get(&name.alias));
                is_expected(expected, alias.map(|alias| alias.changed))
            })
        })?;
        let Outcome::AliasPut { changed } = outcome else { return Err(reused_request(request)) };
        let alias = self.alias(&name, false).await.map_err(|_| {
            let why = format!("alias {} was set and then removed by another request", name.alias);
            ApiError::new(Code::Conflict, why)
        })?;
        Ok(SetAliasOutcome { alias, revision, changed })
    }

    /// One alias.
    pub(crate) async fn alias(&self, name: &AliasName, fresh: bool) -> Result<Arc<Alias>, ApiError> {
        let function = self.describe(&name.function, fresh).await?;
        function.aliases.get(&name.alias).cloned().ok_or_else(|| no_alias(&function, &name.alias))
    }

    /// Resets an alias to the last version that had all of its calls.
    pub(crate) async fn rollback(
        self: &Arc<Self>,
        name: AliasName,
        request: RequestId,
    ) -> Result<SetAliasOutcome, ApiError> {
        self.allow(Some(&name.function.namespace), Operation::ChangeFunction)?;
        // Read fresh, because another node may have just set the alias, and the result depends on it.
        let alias = self.alias(&name, true).await?;
        let catalog = self.catalog(false).await?;
        let is_repeated = catalog.requests.contains_key(&request);
        let previous = alias.previous.filter(|previous| alias.target.only() != Some(*previous));
        let spec_of = |number| Some(&catalog.functions.get(&name.function)?.versions.get(&number)?.spec);
        if let Some(wanted) = previous.filter(|_| !is_repeated).and_then(spec_of) {
            let mut live = alias.target.versions().filter_map(spec_of);
            live.try_for_each(|live| check_rollback(&catalog, &name.function, live, wanted))?;
        }
        let target = match previous {
            Some(previous) => AliasTarget::at(previous),
            // A repeated request returns its first outcome, whatever the target is.
            None if is_repeated => alias.target.clone(),
            None => {
                let state = match alias.previous {
                    Some(_) => "is at its previous version already",
                    None => "has no previous version that still exists",
                };
                let why = format!("alias {} of {} {state}; it points to {}", name.alias, name.function, alias.target);
                return Err(ApiError::new(Code::Conflict, why));
            }
        };
        self.set_alias(AliasRequest { name, target, annotations: None, expected: Some(alias.changed), request }).await
    }

    /// Removes an alias.
    pub async fn remove_alias(self: &Arc<Self>, name: AliasName, request: RequestId) -> Result<Revision, ApiError> {
        self.change(request, Command::RemoveAlias { name: name.function, alias: name.alias }).await
    }
}

fn reused_request(request: RequestId) -> ApiError {
    ApiError::new(Code::Conflict, format!("request id {request} was used for another change already"))
}

fn no_alias(function: &Function, alias: &Label) -> ApiError {
    let known: Vec<_> = function.aliases.keys().take(20).map(ToString::to_string).collect();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    ApiError::new(Code::NotFound, format!("{} has no alias {alias}; it has {known}", function.name))
}

#[cfg(test)]
mod tests;
