//! Functions and aliases in the Lambda API's format. Members that were never set have AWS's defaults.

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use onrush_async_calls::event_config::convert_qualifier;
use onrush_catalog::{Alias, Function, FunctionVersion, Release};
use onrush_lambda::{ClientRegion, LambdaError, QualifiedName, format_timestamp};
use onrush_types::{Annotations, Label, ReleaseNumber, RuntimeKind, RuntimeName};
use serde_json::{Map, Value, json};

use super::{
    revision::revision_id,
    settings::{SETTING_VARIABLES, annotation_key, architecture, stored_settings},
};

/// The qualifier of the newest version, which has no number.
pub(super) const LATEST: &str = "$LATEST";

/// A version of a function, as a response contains it.
#[derive(Debug, Clone)]
pub(super) struct VersionView {
    pub(super) function: Arc<Function>,
    pub(super) version: Arc<FunctionVersion>,
    /// None for `$LATEST`.
    pub(super) release: Option<ReleaseNumber>,
    /// The qualifier that the client used, for the ARN.
    pub(super) qualifier: Option<String>,
}

impl VersionView {
    /// The newest version, `$LATEST`.
    pub(super) fn newest(function: &Arc<Function>) -> Self {
        let version = Arc::clone(&function.latest);
        Self { function: Arc::clone(function), version, release: None, qualifier: None }
    }

    /// A published version.
    pub(super) fn release(function: &Arc<Function>, release: ReleaseNumber) -> Option<Self> {
        let version = Arc::clone(function.released(release)?);
        let qualifier = Some(release.to_string());
        Some(Self { function: Arc::clone(function), version, release: Some(release), qualifier })
    }

    /// The version that a client names; for an alias with several versions the main one.
    pub(super) fn resolve(
        place: &ClientRegion,
        function: &Arc<Function>,
        named: &QualifiedName,
    ) -> Result<Self, LambdaError> {
        let qualifier = convert_qualifier(function, named.qualifier.as_deref());
        let version = qualifier.as_ref().and_then(|qualifier| function.resolve(qualifier, || 0));
        let missing = || LambdaError::function_not_found(&place.arn(&named.name, named.qualifier.as_deref()));
        let version = Arc::clone(version.ok_or_else(missing)?);
        let is_newest = qualifier.is_some_and(|qualifier| function.follows_newest(&qualifier));
        let release = if is_newest { None } else { function.release_of(version.number) };
        Ok(Self { function: Arc::clone(function), version, release, qualifier: named.qualifier.clone() })
    }

    /// `$LATEST` or the release number.
    pub(super) fn number(&self) -> String {
        self.release.map_or_else(|| LATEST.to_owned(), |release| release.to_string())
    }

    fn published_as(&self) -> Option<&Arc<Release>> {
        self.function.releases.get(&self.release?)
    }

    /// The document `FunctionConfiguration`.
    pub(super) fn configuration(&self, place: &ClientRegion) -> Value {
        let name = lambda_name(&self.function);
        let spec = &self.version.spec;
        let mut variables = spec.environment.clone();
        variables.retain(|name, _| !SETTING_VARIABLES.contains(&name.as_str()));
        let changed = self.published_as().map_or(self.version.revision, |release| release.revision);
        let number = self.release.map(|release| release.to_string()).unwrap_or_default();
        let mut document = json!({
            "FunctionName": name,
            "FunctionArn": place.arn(&name, self.qualifier.as_deref()),
            "Runtime": match spec.runtime_name() {
                RuntimeName::Plain(RuntimeKind::Process) => "provided.al2023".to_owned(),
                other => other.to_string(),
            },
            "Role": "arn:aws:iam::000000000000:role/onrush",
            "Handler": spec.process.handler.as_deref().unwrap_or("bootstrap"),
            "Description": "",
            "CodeSize": spec.code_parts.iter().map(|part| part.size).fold(spec.artifact.size, u64::saturating_add),
            "CodeSha256": STANDARD.encode(spec.artifact.digest.0),
            "Timeout": spec.limits.timeout.as_secs().max(1),
            "MemorySize": (spec.limits.memory >> 20).max(1),
            "LastModified": format_timestamp(self.version.created_ms),
            "Version": self.number(),
            "RevisionId": revision_id(&self.function, &number, changed),
            "State": "Active",
            "LastUpdateStatus": "Successful",
            "PackageType": "Zip",
            "Architectures": [architecture()],
            "EphemeralStorage": { "Size": 512 },
            "TracingConfig": { "Mode": "PassThrough" },
            "SnapStart": { "ApplyOn": "None", "OptimizationStatus": "Off" },
            "LoggingConfig": { "LogFormat": "Text", "LogGroup": format!("/aws/lambda/{name}") },
        });
        if !variables.is_empty() {
            document["Environment"] = json!({ "Variables": variables });
        }
        let of_release = self.published_as().map(|release| stored_settings(&release.annotations)).unwrap_or_default();
        merge(&mut document, stored_settings(&spec.annotations).into_iter().chain(of_release));
        if let (true, Some(members)) = (spec.is_image(), document.as_object_mut()) {
            members.retain(|member, _| member != "Runtime" && member != "Handler");
            members.insert("PackageType".to_owned(), "Image".into());
            if let Some(config) = members.remove("ImageConfig") {
                members.insert("ImageConfigResponse".to_owned(), json!({ "ImageConfig": config }));
            }
        }
        document
    }
}

/// Overwrites members; objects are merged member by member.
fn merge(document: &mut Value, settings: impl IntoIterator<Item = (String, Value)>) {
    for (member, value) in settings {
        match (document.get_mut(&member), value) {
            (Some(Value::Object(known)), Value::Object(new)) => known.extend(new),
            (_, value) => document[member] = value,
        }
    }
}

/// The name that the function was created with through this API, or its Onrush name.
pub(super) fn lambda_name(function: &Function) -> String {
    let given = function.annotations.get(&annotation_key("FunctionName"));
    given.cloned().unwrap_or_else(|| function.name.name.to_string())
}

/// The document `AliasConfiguration`.
pub(super) fn alias_configuration(place: &ClientRegion, function: &Function, label: &Label, alias: &Alias) -> Value {
    let name = alias_name(label, &alias.annotations);
    let shares: Vec<_> = match &alias.target {
        onrush_types::AliasTarget::Latest => Vec::new(),
        onrush_types::AliasTarget::Versions(shares) => shares.clone(),
    };
    let number = |version| function.release_of(version).unwrap_or_default().to_string();
    let total: f64 = shares.iter().map(|share| f64::from(share.weight)).sum();
    let mut document = json!({
        "AliasArn": place.arn(&lambda_name(function), Some(&name)),
        "Name": name,
        "FunctionVersion": shares.first().map_or_else(|| LATEST.to_owned(), |main| number(main.version)),
        "Description": alias.annotations.get(&annotation_key("Description")).map_or("", String::as_str),
        "RevisionId": revision_id(function, &name, alias.changed),
    });
    let others = shares.iter().skip(1).map(|share| (number(share.version), json!(f64::from(share.weight) / total)));
    let others: Map<String, Value> = others.collect();
    if !others.is_empty() {
        document["RoutingConfig"] = json!({ "AdditionalVersionWeights": others });
    }
    document
}

/// The name that the alias was created with through this API, or its Onrush name.
pub(super) fn alias_name(label: &Label, annotations: &Annotations) -> String {
    annotations.get(&annotation_key("Name")).cloned().unwrap_or_else(|| label.to_string())
}
