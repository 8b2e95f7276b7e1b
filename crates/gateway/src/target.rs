//! Resolves a function's name to the version that a call gets.

use std::{sync::Arc, time::Duration};

use onrush_assets::Requester;
use onrush_catalog::{Catalog, Function, FunctionVersion};
use onrush_invoke::{CallTarget, InvokeError};
use onrush_seams::{Entropy, OsEntropy};
use onrush_types::{
    ArtifactRef, Code, Digest, FunctionName, FunctionRef, FunctionSpec, Label, Limits, Qualifier, RuntimeKind,
    VersionNumber,
};

/// The version for a call, with the properties that the gateway needs.
#[derive(Debug, Clone)]
pub(crate) struct ResolvedTarget {
    pub(crate) target: CallTarget,
    pub(crate) timeout: Duration,
    pub(crate) streaming: bool,
    pub(crate) idempotent: bool,
    /// The digest of its code.
    pub(crate) digest: Digest,
    /// Whether it accepts upgrades of its connections, such as to WebSockets.
    pub(crate) accepts_upgrades: bool,
    /// The version, if it lists channels.
    pub(crate) with_channels: Option<Arc<FunctionVersion>>,
    /// The archive of its static files, and whether it has code beside them.
    pub(crate) assets: Option<(ArtifactRef, Requester)>,
}

impl ResolvedTarget {
    /// A target without a catalog entry.
    pub(crate) fn new(target: CallTarget, limits: &Limits) -> Self {
        Self {
            target,
            timeout: limits.timeout,
            streaming: limits.streaming,
            idempotent: false,
            digest: Digest([0; 32]),
            accepts_upgrades: false,
            with_channels: None,
            assets: None,
        }
    }
}

/// Parses `NAME[.NAMESPACE][@QUALIFIER]`.
pub(crate) fn parse_reference(reference: &str, default_namespace: &Label) -> Result<FunctionRef, InvokeError> {
    FunctionRef::parse_in(reference, default_namespace)
        .map_err(|error| InvokeError::refused(Code::BadRequest, error.to_string()))
}

/// Resolves the version for one call. An alias with several versions is resolved by a random choice that holds for
/// the whole call, retries included.
pub(crate) fn resolve_target(catalog: &Catalog, reference: &FunctionRef) -> Result<ResolvedTarget, InvokeError> {
    let function = find_callable(catalog, &reference.function)?.ok_or_else(|| not_found(catalog, reference))?;
    let version = function.resolve(&reference.qualifier, || OsEntropy.next_u64());
    let version = version.ok_or_else(|| not_found(catalog, reference))?;
    // The name is cloned from the request, because all cores share the reference counts of the catalog's copy.
    let mut resolved = from_version(reference.function.clone(), version);
    // Only a call that does not name a version may run an earlier one on a node where the newest is not ready.
    resolved.target.fallback.earlier_version = function.follows_newest(&reference.qualifier);
    Ok(resolved)
}

/// The static files that every call of this name gets, without the cost of a whole target. `None` for an alias with
/// several versions, whose weights a second choice would change.
pub(crate) fn resolve_files(
    catalog: &Catalog,
    name: &FunctionName,
    qualifier: &Qualifier,
) -> Option<(VersionNumber, ArtifactRef, Requester)> {
    let mut is_weighted = false;
    let version = find_callable(catalog, name).ok()??.resolve(qualifier, || {
        is_weighted = true;
        0
    })?;
    let (archive, requester) = find_assets(&version.spec).filter(|_| !is_weighted)?;
    Some((version.number, archive, requester))
}

fn find_callable<'c>(catalog: &'c Catalog, name: &FunctionName) -> Result<Option<&'c Function>, InvokeError> {
    let function = catalog.functions.get(name).map(Arc::as_ref);
    match function.and_then(Function::paused) {
        Some(refusal) => Err(InvokeError::refused(refusal.code, refusal.why)),
        None => Ok(function),
    }
}

fn find_assets(spec: &FunctionSpec) -> Option<(ArtifactRef, Requester)> {
    spec.assets.map(|archive| (archive, Requester::client_of(spec)))
}

fn from_version(function: FunctionName, version: &Arc<FunctionVersion>) -> ResolvedTarget {
    // The revision is that of the version and not of the whole catalog, so that a worker does not wait for unrelated
    // changes.
    let target = CallTarget::new(function, version.number, version.revision);
    let resolved = ResolvedTarget::new(target, &version.spec.limits);
    let FunctionSpec { runtime, idempotent, artifact, process, .. } = &version.spec;
    let accepts_upgrades = *runtime == RuntimeKind::Process && process.http;
    let assets = find_assets(&version.spec);
    let with_channels = (!version.spec.channels.is_empty()).then(|| Arc::clone(version));
    ResolvedTarget {
        idempotent: *idempotent,
        digest: artifact.digest,
        accepts_upgrades,
        assets,
        with_channels,
        ..resolved
    }
}

/// The error for a function or version that does not exist.
fn not_found(catalog: &Catalog, reference: &FunctionRef) -> InvokeError {
    let name = &reference.function;
    if catalog.cluster.is_none() {
        let message = "this node has no catalog yet: it is still joining its cluster; see /readyz";
        return InvokeError::refused(Code::Unavailable, message).retry_after(Duration::from_secs(1));
    }
    let message = match (catalog.functions.get(name), &reference.qualifier) {
        (None, _) => format!(
            "there is no function {name}; `onrush list` shows those that exist, `onrush deploy {} -n {} --js FILE` \
             or `--wasm FILE` adds one",
            name.name, name.namespace
        ),
        (Some(function), Qualifier::Alias(alias)) => {
            format!("function {name} has no alias {alias}; its newest version is {}", function.latest.number)
        }
        (Some(function), qualifier) => {
            format!("function {name} has no version {qualifier}; its newest one is {}", function.latest.number)
        }
    };
    InvokeError::refused(Code::NotFound, message)
}
