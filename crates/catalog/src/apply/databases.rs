//! Definitions of databases. Releases set them. A database exists as long as a function lists it, and its secret as
//! long as the database.

use std::sync::Arc;

use onrush_types::{Code, CodedError, DatabaseName, DatabaseSpec, FunctionName, Label, SecretName};

use super::{Effect, refuse};
use crate::{Catalog, DATABASES_PER_NAMESPACE, Outcome};

impl Catalog {
    /// Checks a definition and that its secret exists.
    ///
    /// # Errors
    /// A release with this definition would be refused.
    pub fn check_database(&self, name: &DatabaseName, spec: &DatabaseSpec) -> Result<(), CodedError> {
        if let Some(why) = spec.problem() {
            return Err(refuse(Code::BadRequest, format!("database {name}: {why}")));
        }
        let (namespace, secret) = (&name.namespace, &spec.secret);
        if self.secrets.contains_key(&SecretName::new(namespace.clone(), secret.clone())) {
            return Ok(());
        }
        let why = format!(
            "database {name}: namespace {namespace} has no secret \"{secret}\"; set it to the database's URL first: \
             onrush secret set {secret} -n {namespace} @FILE"
        );
        Err(refuse(Code::NotFound, why))
    }

    pub(super) fn set_database(&mut self, name: &DatabaseName, spec: &DatabaseSpec) -> Result<Effect, CodedError> {
        self.check_database(name, spec)?;
        match self.databases.get(name) {
            Some(known) if **known == *spec => return Ok(Effect::Unchanged(Outcome::Done)),
            None if self.databases_in(&name.namespace).count() >= DATABASES_PER_NAMESPACE => {
                let why = format!("database {name}: a namespace can have {DATABASES_PER_NAMESPACE} databases");
                return Err(refuse(Code::TooLarge, why));
            }
            Some(_) | None => {}
        }
        self.databases.insert(name.clone(), Arc::new(spec.clone()));
        Ok(Effect::Changed(Outcome::Done))
    }

    pub(super) fn remove_database(&mut self, name: &DatabaseName) -> Result<Effect, CodedError> {
        if let Some(user) = self.users_of_database(name).first() {
            let why = format!(
                "database {name} stays while the function {user} lists it; published versions and those that routes \
                 name count too"
            );
            return Err(refuse(Code::Conflict, why));
        }
        self.databases.remove(name);
        Ok(Effect::Changed(Outcome::Done))
    }

    /// Removes the databases of a secret that no function uses any more.
    pub(super) fn remove_databases_of(&mut self, secret: &SecretName) {
        let of_secret = self.databases_in(&secret.namespace).filter(|(_, spec)| spec.secret == secret.name);
        for name in of_secret.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.databases.remove(&name);
        }
        self.disown_removed(&secret.namespace);
    }

    /// Refuses a function that lists this database if it does not exist.
    pub(super) fn check_listed_database(&self, function: &FunctionName, name: &str) -> Result<(), CodedError> {
        let namespace = &function.namespace;
        let known: Vec<&Label> = self.databases_in(namespace).map(|(known, _)| &known.name).collect();
        if known.iter().any(|known| known.as_str() == name) {
            return Ok(());
        }
        let known: Vec<_> = known.into_iter().map(Label::as_str).collect();
        let others = if known.is_empty() { String::new() } else { format!(", only {}", known.join(", ")) };
        let why = format!(
            "{function}: databases: namespace {namespace} has no database {name:?}{others}; declare it in the \
             manifest as [database.{name}], with its `secret`"
        );
        Err(refuse(Code::NotFound, why))
    }
}
