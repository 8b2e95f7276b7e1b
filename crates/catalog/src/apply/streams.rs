//! NATS streams that are granted to namespaces. Nodes read all streams with the operator's credentials, so only a
//! grant keeps one namespace from the messages of another.

use std::collections::{BTreeMap, BTreeSet};

use onrush_types::{Code, CodedError, Feature, FunctionName, Label, NatsSpec, TriggerSource, TriggerSpec};

use super::{Effect, refuse};
use crate::{Catalog, Function, Outcome, STREAM_GRANTS_IN_ALL};

impl Catalog {
    /// One problem for each new or changed trigger whose stream is not granted to the function's namespace. A caller
    /// that may deploy everywhere needs no grant for a stream that no namespace has.
    pub fn stream_problems(
        &self,
        function: &FunctionName,
        wanted: &BTreeMap<Label, TriggerSpec>,
        may_deploy_everywhere: bool,
    ) -> Vec<CodedError> {
        if !self.level().supports(Feature::StreamGrants) {
            return Vec::new();
        }

        let namespace = &function.namespace;
        let live = self.functions.get(function);
        let problem = |(label, spec): (&Label, &TriggerSpec)| {
            let stream = stream_of(spec)?;
            let is_live = live.and_then(|live| live.triggers.get(label)).is_some_and(|live| live.spec == *spec);
            let is_allowed = self.streams.get(stream).map_or(may_deploy_everywhere, |it| it.contains(namespace));
            if is_live || is_allowed {
                return None;
            }
            let why = format!(
                "trigger {label}: the NATS stream {stream} is not granted to namespace {namespace}. An administrator \
                 can grant it: `onrush stream grant {stream} -n {namespace}`"
            );
            Some(refuse(if may_deploy_everywhere { Code::Conflict } else { Code::Forbidden }, why))
        };
        wanted.iter().filter_map(problem).collect()
    }

    pub(super) fn grant_stream(&mut self, stream: &str, namespace: &Label) -> Result<Effect, CodedError> {
        let source = TriggerSource::Nats(NatsSpec { stream: stream.to_owned(), subject: None });
        if let Some(why) = TriggerSpec::new(source).problems().into_iter().next() {
            return Err(refuse(Code::BadRequest, why));
        }
        if self.streams.get(stream).is_some_and(|granted| granted.contains(namespace)) {
            return Ok(Effect::Unchanged(Outcome::Done));
        }
        if self.streams.values().map(BTreeSet::len).sum::<usize>() >= STREAM_GRANTS_IN_ALL {
            let why = format!("there are {STREAM_GRANTS_IN_ALL} grants of streams, which is the maximum");
            return Err(refuse(Code::Conflict, why));
        }

        self.streams.entry(stream.to_owned()).or_default().insert(namespace.clone());
        Ok(Effect::Changed(Outcome::Done))
    }

    /// Also removes the triggers, which would otherwise go on reading.
    pub(super) fn revoke_stream(&mut self, stream: &str, namespace: &Label) -> Result<Effect, CodedError> {
        let mut granted = self.streams.get(stream).cloned().unwrap_or_default();
        if !granted.remove(namespace) {
            let why = format!("this stream is not granted to namespace {namespace}; see `onrush stream list`");
            return Err(refuse(Code::NotFound, why));
        }
        if granted.is_empty() {
            self.streams.remove(stream);
        } else {
            self.streams.insert(stream.to_owned(), granted);
        }

        let functions: Vec<_> = self.functions_in(namespace).cloned().collect();
        for function in functions {
            let kept = function.triggers.iter().filter(|(_, trigger)| stream_of(&trigger.spec) != Some(stream));
            let triggers = kept.map(|(label, trigger)| (label.clone(), trigger.clone())).collect();
            if function.triggers != triggers {
                self.store_function(Function { triggers, ..Function::clone(&function) });
            }
        }
        Ok(Effect::Changed(Outcome::Done))
    }

    /// At the upgrade, the existing triggers become grants.
    pub(super) fn grant_streams_in_use(&mut self) {
        for function in self.functions.values() {
            for stream in function.triggers.values().filter_map(|trigger| stream_of(&trigger.spec)) {
                self.streams.entry(stream.to_owned()).or_default().insert(function.name.namespace.clone());
            }
        }
    }
}

fn stream_of(spec: &TriggerSpec) -> Option<&str> {
    if let TriggerSource::Nats(nats) = &spec.source { Some(&nats.stream) } else { None }
}
