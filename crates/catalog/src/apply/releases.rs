//! Releases and aliases. The versions that an alias names exist and are published.

use std::sync::Arc;

use onrush_types::{
    AliasTarget, Annotations, Code, CodedError, FunctionName, Label, Qualifier, ReleaseNumber, Revision, VersionNumber,
    annotation_problem,
};

use super::{Effect, functions::check_expected, refuse, routes::join_names};
use crate::{ALIASES_PER_FUNCTION, Alias, Catalog, Function, Outcome, RELEASES_KEPT, Release};

impl Catalog {
    pub(super) fn publish(
        &mut self,
        name: &FunctionName,
        annotations: &Annotations,
        expected: Option<Revision>,
    ) -> Result<Effect, CodedError> {
        if let Some(why) = annotation_problem(annotations) {
            return Err(refuse(Code::BadRequest, format!("annotations of a release of {name}: {why}")));
        }
        let function = self.find_function(name)?;
        check_expected(name, expected, Some(function.changed))?;
        if let Some((release, version)) = existing_release(function) {
            return Ok(Effect::Unchanged(Outcome::Published { release, version, changed: false }));
        }
        let mut function = Function::clone(function);
        let version = function.latest.number;
        let release = add_release(&mut function, version, self.revision.next(), annotations)?;
        self.store_function(function);
        Ok(Effect::Changed(Outcome::Published { release, version, changed: true }))
    }

    pub(super) fn remove_release(&mut self, name: &FunctionName, number: ReleaseNumber) -> Result<Effect, CodedError> {
        let mut function = Function::clone(self.find_function(name)?);
        let Some(release) = function.releases.remove(&number) else {
            return Err(refuse(Code::NotFound, format!("{name} has no release {number}")));
        };
        let version = release.version;
        let naming = function.aliases.iter().filter(|(_, alias)| alias.target.versions().any(|named| named == version));
        let naming: Vec<_> = naming.map(|(alias, _)| alias.to_string()).collect();
        if !naming.is_empty() {
            let why = format!(
                "release {number} of {name} (version {version}) stays while aliases lead to it: {}. Let them lead \
                 elsewhere first, or remove them",
                naming.join(", ")
            );
            return Err(refuse(Code::Conflict, why));
        }
        // A rollback must not lead to a version that may be dropped.
        let aliases = function.aliases.iter().map(|(name, alias)| {
            let is_previous = alias.previous == Some(version);
            let alias =
                if is_previous { Arc::new(Alias { previous: None, ..Alias::clone(alias) }) } else { Arc::clone(alias) };
            (name.clone(), alias)
        });
        function.aliases = aliases.collect();
        self.store_function(function);
        Ok(Effect::Changed(Outcome::Done))
    }

    pub(super) fn set_alias(
        &mut self,
        name: &FunctionName,
        alias: &Label,
        target: &AliasTarget,
        annotations: Option<&Annotations>,
        expected: Option<Revision>,
    ) -> Result<Effect, CodedError> {
        let at = |code, why: &str| refuse(code, format!("alias {alias} of {name}: {why}"));
        if let Some(why) = alias_problem(alias, target, annotations) {
            return Err(at(Code::BadRequest, &why));
        }
        let mut function = Function::clone(self.find_function(name)?);
        let before = function.aliases.get(alias).cloned();
        check_expected(&format!("alias {alias} of {name}"), expected, before.as_ref().map(|alias| alias.changed))?;
        if let Some(missing) = target.versions().find(|number| !function.versions.contains_key(number)) {
            let why = format!("there is no version {missing}; the newest is {}", function.latest.number);
            return Err(at(Code::NotFound, &why));
        }
        let kept = || before.as_ref().map(|alias| alias.annotations.clone()).unwrap_or_default();
        let annotations = annotations.cloned().unwrap_or_else(kept);
        if before.as_ref().is_some_and(|before| before.target == *target && before.annotations == annotations) {
            return Ok(Effect::Unchanged(Outcome::AliasPut { changed: false }));
        }
        if before.is_none() && function.aliases.len() >= ALIASES_PER_FUNCTION {
            let why = format!("the function has {ALIASES_PER_FUNCTION} already, as many as it may; remove one first");
            return Err(at(Code::Conflict, &why));
        }
        let changed = self.revision.next();
        for version in target.versions() {
            if let Some(version) = function.versions.get(&version) {
                self.check_secrets(name, &version.spec)?;
            }
            if function.release_of(version).is_none() {
                add_release(&mut function, version, changed, &Annotations::new())?;
            }
        }
        let previous = before.and_then(|before| {
            let alone = before.target.only().filter(|version| target.only() != Some(*version));
            alone.or(before.previous)
        });
        let new = Alias { target: target.clone(), previous, changed, annotations };
        function.aliases.insert(alias.clone(), Arc::new(new));
        self.check_alias_routes(&function, alias)?;
        self.store_function(function);
        Ok(Effect::Changed(Outcome::AliasPut { changed: true }))
    }

    pub(super) fn remove_alias(&mut self, name: &FunctionName, alias: &Label) -> Result<Effect, CodedError> {
        let mut function = Function::clone(self.find_function(name)?);
        if function.aliases.remove(alias).is_none() {
            let why = format!("{name} has no alias {alias}; `onrush alias list` shows those there are");
            return Err(refuse(Code::NotFound, why));
        }
        let qualifier = Qualifier::Alias(alias.clone());
        let routes = self.routes_to(name).filter(|route| route.spec.qualifier == qualifier);
        let routes: Vec<_> = routes.map(|route| route.name.clone()).collect();
        if !routes.is_empty() {
            let why = format!(
                "alias {alias} of {name} stays while routes name it: {}. Set them to something else first, or remove \
                 them",
                join_names(&routes)
            );
            return Err(refuse(Code::Conflict, why));
        }
        self.store_function(function);
        Ok(Effect::Changed(Outcome::Done))
    }

    /// Refuses an alias target that is not idempotent if filters of the alias's routes need idempotence.
    fn check_alias_routes(&self, function: &Function, alias: &Label) -> Result<(), CodedError> {
        let qualifier = Qualifier::Alias(alias.clone());
        let versions = function.reachable(&qualifier);
        let Some(version) = versions.iter().find(|version| !version.spec.idempotent) else { return Ok(()) };
        let needing = self.routes_to(&function.name).filter(|route| route.needs_idempotence);
        let routes = needing.filter(|route| route.spec.qualifier == qualifier);
        let routes: Vec<_> = routes.map(|route| route.name.clone()).collect();
        if routes.is_empty() {
            return Ok(());
        }
        let why = format!(
            "alias {alias} of {}: version {} is not idempotent, and filters of routes that name the alias need that: \
             {}. Set those routes without the filters first",
            function.name,
            version.number,
            join_names(&routes)
        );
        Err(refuse(Code::Conflict, why))
    }
}

/// What is wrong with an alias, apart from the versions that exist.
fn alias_problem(alias: &Label, target: &AliasTarget, annotations: Option<&Annotations>) -> Option<String> {
    if alias.as_str().parse() != Ok(Qualifier::Alias(alias.clone())) {
        return Some("invalid name: a number means a version, and latest means the newest one".to_owned());
    }
    let annotations = || annotations.and_then(annotation_problem).map(|why| format!("annotations: {why}"));
    target.problem().map(|why| format!("\"{target}\" {why}")).or_else(annotations)
}

/// The release of the newest version, or the last release if it has the same spec: deploying something else and then
/// the old spec again does not make a new release.
fn existing_release(function: &Function) -> Option<(ReleaseNumber, VersionNumber)> {
    let newest = &function.latest;
    if let Some(release) = function.release_of(newest.number) {
        return Some((release, newest.number));
    }
    let (number, last) = function.releases.get_max()?;
    let is_same = function.versions.get(&last.version).is_some_and(|version| version.spec == newest.spec);
    is_same.then_some((*number, last.version))
}

fn add_release(
    function: &mut Function,
    version: VersionNumber,
    revision: Revision,
    annotations: &Annotations,
) -> Result<ReleaseNumber, CodedError> {
    if function.releases.len() >= RELEASES_KEPT {
        let why = format!(
            "{} has {RELEASES_KEPT} published versions, as many as it may; remove one that is not used any more first \
             (`onrush publish {} --undo RELEASE`)",
            function.name, function.name.name
        );
        return Err(refuse(Code::Conflict, why));
    }
    let number = function.last_release.next();
    function.last_release = number;
    function.releases.insert(number, Arc::new(Release { version, revision, annotations: annotations.clone() }));
    Ok(number)
}
