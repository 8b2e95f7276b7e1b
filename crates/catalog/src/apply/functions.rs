//! Functions and their versions: numbering, retention, caps and annotations.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use onrush_types::{
    Code, CodedError, FunctionName, FunctionSpec, Qualifier, Revision, VersionNumber, annotation_problem,
};

use super::{Effect, refuse};
use crate::{Catalog, ExpectedAnnotations, Function, FunctionVersion, Outcome, RetiredNumbers, VERSIONS_KEPT};

impl Catalog {
    /// The function, or a refusal if it does not exist.
    pub(super) fn find_function(&self, name: &FunctionName) -> Result<&Arc<Function>, CodedError> {
        self.functions.get(name).ok_or_else(|| {
            refuse(Code::NotFound, format!("there is no function {name}; `onrush list` shows those there are"))
        })
    }

    /// Replaces a function by its changed copy.
    pub(super) fn store_function(&mut self, function: Function) {
        self.functions.insert(function.name.clone(), Arc::new(function));
    }

    pub(super) fn put_function(
        &mut self,
        name: &FunctionName,
        spec: &FunctionSpec,
        expected: Option<Revision>,
        at_ms: u64,
    ) -> Result<Effect, CodedError> {
        let problems: Vec<_> = spec.problems().iter().map(ToString::to_string).collect();
        if !problems.is_empty() {
            return Err(refuse(Code::BadRequest, format!("{name} cannot be deployed: {}", problems.join("; "))));
        }
        let known = self.functions.get(name);
        check_expected(name, expected, known.map(|function| function.changed))?;
        if let Some(function) = known.filter(|function| function.latest.spec == *spec) {
            let version = function.latest.number;
            return Ok(Effect::Unchanged(Outcome::FunctionPut { version, changed: false }));
        }
        self.check_secrets(name, spec)?;
        spec.databases.iter().try_for_each(|database| self.check_listed_database(name, database))?;
        self.check_idempotence(name, spec.idempotent)?;
        let retired = self.retired.get(name).copied().unwrap_or_default();
        let revision = self.revision.next();
        let version = Arc::new(FunctionVersion {
            function: name.clone(),
            number: known.map_or(retired.version, |function| function.latest.number).next(),
            revision,
            created_ms: at_ms,
            spec: spec.clone(),
        });
        let number = version.number;
        let mut function = match known {
            Some(function) => Function::clone(function),
            None => Function { last_release: retired.release, ..Function::new(Arc::clone(&version)) },
        };
        function.versions.insert(number, Arc::clone(&version));
        function.latest = version;
        function.changed = revision;
        self.drop_old_versions(&mut function)?;
        self.store_function(function);
        Ok(Effect::Changed(Outcome::FunctionPut { version: number, changed: true }))
    }

    /// Drops the oldest versions until only the retained number is left, beside the published ones. The newest version
    /// and those that routes and triggers name are kept. (Aliases name published versions only.)
    fn drop_old_versions(&self, function: &mut Function) -> Result<(), CodedError> {
        let most = VERSIONS_KEPT + function.releases.len();
        if function.versions.len() <= most {
            return Ok(());
        }
        let name = &function.name;
        let pinned = self.routes_to(name).filter_map(|route| pinned_version(&route.spec.qualifier));
        let mut kept: BTreeSet<_> = pinned.collect();
        kept.extend(function.releases.values().map(|release| release.version));
        kept.extend(function.triggers.values().filter_map(|trigger| pinned_version(&trigger.spec.qualifier)));
        kept.insert(function.latest.number);
        while function.versions.len() > most {
            let oldest = function.versions.keys().find(|number| !kept.contains(number)).copied();
            let Some(oldest) = oldest else {
                let why = format!(
                    "{name} cannot be deployed: routes name each of its {VERSIONS_KEPT} versions, as many as are kept; \
                     set or remove one of those routes first"
                );
                return Err(refuse(Code::Conflict, why));
            };
            function.versions.remove(&oldest);
        }
        Ok(())
    }

    pub(super) fn remove_function(&mut self, name: &FunctionName, with_routes: bool) -> Result<Effect, CodedError> {
        let function = self.find_function(name)?;
        let retired = RetiredNumbers { version: function.latest.number, release: function.last_release };
        self.detach_routes(name, with_routes)?;
        self.functions.remove(name);
        self.retired.insert(name.clone(), retired);
        self.disown_removed(&name.namespace);
        Ok(Effect::Changed(Outcome::Done))
    }

    pub(super) fn set_cap(&mut self, name: &FunctionName, cap: Option<u32>) -> Result<Effect, CodedError> {
        let function = self.find_function(name)?;
        if function.cap == cap {
            return Ok(Effect::Unchanged(Outcome::Done));
        }
        let function = Function { cap, ..Function::clone(function) };
        self.store_function(function);
        Ok(Effect::Changed(Outcome::Done))
    }

    pub(super) fn annotate(
        &mut self,
        name: &FunctionName,
        changes: &BTreeMap<String, Option<String>>,
        expected: Option<&ExpectedAnnotations>,
    ) -> Result<Effect, CodedError> {
        let function = self.find_function(name)?;
        if expected.is_some_and(|read| *read != ExpectedAnnotations::select(&function.annotations, &read.prefix)) {
            let why = format!("annotations of {name} were changed in the meantime; look at them and try again");
            return Err(refuse(Code::Conflict, why));
        }
        let mut annotations = (*function.annotations).clone();
        for (key, value) in changes {
            match value {
                Some(value) => drop(annotations.insert(key.clone(), value.clone())),
                None => drop(annotations.remove(key)),
            }
        }
        if let Some(why) = annotation_problem(&annotations) {
            return Err(refuse(Code::BadRequest, format!("annotations of {name}: {why}")));
        }
        if annotations == *function.annotations {
            return Ok(Effect::Unchanged(Outcome::Done));
        }
        let function = Function { annotations: Arc::new(annotations), ..Function::clone(function) };
        self.store_function(function);
        Ok(Effect::Changed(Outcome::Done))
    }
}

/// Optimistic concurrency control: refuses a change that is based on an older state. A missing object counts as
/// changed by revision 0.
pub(super) fn check_expected(
    what: &dyn std::fmt::Display,
    expected: Option<Revision>,
    changed: Option<Revision>,
) -> Result<(), CodedError> {
    let changed = changed.unwrap_or_default();
    if expected.is_none_or(|expected| expected == changed) {
        return Ok(());
    }
    let why = format!("{what} was changed by revision {changed} in the meantime; look at it and try again");
    Err(refuse(Code::Conflict, why))
}

fn pinned_version(qualifier: &Qualifier) -> Option<VersionNumber> {
    match qualifier {
        Qualifier::Version(number) => Some(*number),
        Qualifier::Latest | Qualifier::Alias(_) => None,
    }
}
