//! Publishing, and aliases.

use std::sync::Arc;

use onrush_catalog::{Alias, Catalog, Command, Committed, Function, Outcome};
use onrush_types::{
    AliasTarget, Annotations, Code, FunctionName, Label, ReleaseNumber, RequestId, Revision, VersionNumber,
};

use super::{Change, apps::check_rollback, is_expected};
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
        let change = Change::of_command(request, &command);
        let decided = self.decide(change.clone(), command).await;
        let committed = decided.map_err(|error| self.mark_outdated_function(error, &name, expected))?;
        let Outcome::Published { release, version, changed } = committed.outcome else { return Err(change.reused()) };
        Ok(Published { release, version, revision: committed.revision, changed })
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
        self.commit_alias(Change::of_command(alias.request, &alias.to_command()), alias).await
    }

    async fn commit_alias(self: &Arc<Self>, change: Change, alias: AliasRequest) -> Result<SetAliasOutcome, ApiError> {
        let decided = self.decide(change.clone(), alias.to_command()).await;
        let committed = decided.map_err(|error| {
            self.mark_outdated(error, |catalog| {
                is_expected(alias.expected, find_alias(catalog, &alias.name).map(|known| known.changed))
            })
        })?;
        describe_alias(&*self.catalog(false).await?, &alias.name, Some(&alias), &change, &committed)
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
        let change = Change::new(request, &[b"alias rollback", format!("{}@{}", name.function, name.alias).as_bytes()]);
        // Read fresh, because another node may have just set the alias, and the result depends on it.
        let catalog = self.catalog_for(&change).await?;
        if let Some(first) = change.find_outcome(&catalog)? {
            return describe_alias(&catalog, &name, None, &change, &first);
        }

        let alias = self.alias(&name, false).await?;
        let previous = alias.previous.filter(|previous| alias.target.only() != Some(*previous));
        let spec_of = |number| Some(&catalog.functions.get(&name.function)?.versions.get(&number)?.spec);
        let Some(previous) = previous else {
            let state = match alias.previous {
                Some(_) => "is at its previous version already",
                None => "has no previous version that still exists",
            };
            let why = format!("alias {} of {} {state}; it points to {}", name.alias, name.function, alias.target);
            return Err(ApiError::new(Code::Conflict, why));
        };
        if let Some(wanted) = spec_of(previous) {
            let mut live = alias.target.versions().filter_map(spec_of);
            live.try_for_each(|live| check_rollback(&catalog, &name.function, live, wanted))?;
        }
        let target = AliasTarget::at(previous);
        let set = AliasRequest { name, target, annotations: None, expected: Some(alias.changed), request };
        self.commit_alias(change, set).await
    }

    /// Removes an alias.
    pub async fn remove_alias(self: &Arc<Self>, name: AliasName, request: RequestId) -> Result<Revision, ApiError> {
        self.change(request, Command::RemoveAlias { name: name.function, alias: name.alias }).await
    }
}

impl AliasRequest {
    fn to_command(&self) -> Command {
        let Self { name, target, annotations, expected, .. } = self.clone();
        Command::SetAlias { name: name.function, alias: name.alias, target, annotations, expected }
    }
}

fn find_alias<'a>(catalog: &'a Catalog, name: &AliasName) -> Option<&'a Arc<Alias>> {
    catalog.functions.get(&name.function)?.aliases.get(&name.alias)
}

/// The alias as a request has left it. Without a receipt, `sent` tells its target.
fn describe_alias(
    catalog: &Catalog,
    name: &AliasName,
    sent: Option<&AliasRequest>,
    change: &Change,
    committed: &Committed,
) -> Result<SetAliasOutcome, ApiError> {
    let Outcome::AliasPut { changed } = committed.outcome else { return Err(change.reused()) };
    let revision = committed.revision;
    if let Some(alias) = find_alias(catalog, name).filter(|alias| alias.changed <= revision) {
        return Ok(SetAliasOutcome { alias: Arc::clone(alias), revision, changed });
    }

    let annotations = sent.and_then(|sent| sent.annotations.clone()).unwrap_or_default();
    let alias = match (committed.receipt.as_ref().and_then(|receipt| receipt.alias.as_deref()), sent) {
        (Some(recorded), _) => Alias { annotations, ..recorded.clone() },
        (None, Some(sent)) => Alias { target: sent.target.clone(), previous: None, changed: revision, annotations },
        (None, None) => return Err(change.superseded(committed, format_args!("alias {}", name.alias))),
    };
    Ok(SetAliasOutcome { alias: Arc::new(alias), revision, changed })
}

fn no_alias(function: &Function, alias: &Label) -> ApiError {
    let known: Vec<_> = function.aliases.keys().take(20).map(ToString::to_string).collect();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    ApiError::new(Code::NotFound, format!("{} has no alias {alias}; it has {known}", function.name))
}

#[cfg(test)]
mod tests;
