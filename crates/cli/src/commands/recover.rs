//! `recover`, and what it and `restore` say about a new cluster.

use std::path::Path;

use onrush_node::recovery::{
    Catalog, CopyReport, CopyState, GroupReport, MissingArtifacts, NodeIdentity, RecoveredNode, Recovery,
};
use onrush_types::{ClusterId, Code};
use serde_json::{Value, json};

use crate::{
    args::{OutputFormat, RecoverArgs},
    error::CliError,
    output,
};

pub(super) fn run(args: &RecoverArgs, format: OutputFormat) -> Result<(), CliError> {
    let recovery = Recovery::inspect(&args.data_dir, &args.from)?;
    let missing = recovery.missing_artifacts();
    let missing_objects = recovery.missing_objects()?;
    let warnings = collect_warnings(&recovery, &missing, missing_objects);
    if format == OutputFormat::Table {
        output::print_line(format_groups(recovery.groups()))?;
        warnings.iter().for_each(|warning| output::print_note(format_args!("warning: {warning}")));
    }

    let problems: Vec<_> = recovery.groups().iter().filter_map(GroupReport::problem).collect();
    if args.yes && !args.force && !problems.is_empty() {
        let message = format!(
            "nothing was changed: {}. Name a survivor that has the group with --from, restore a backup, or accept the \
             loss with --force",
            problems.join("; ")
        );
        return Err(CliError::new(Code::Conflict, message));
    }
    let node = args.yes.then(|| recovery.finish()).transpose()?;

    match (format, node) {
        (OutputFormat::Json, node) => {
            output::print_json(&to_document(&recovery, node.as_ref(), &missing, missing_objects, &warnings))
        }
        (OutputFormat::Table, None) => output::print_line(describe_candidate(&recovery)),
        (OutputFormat::Table, Some(node)) => {
            print_lost_secrets(&node.catalog);
            output::print_line(describe_new_cluster(&node, &args.data_dir))?;
            let has_objects = recovery.groups().iter().any(|group| group.name == "objects");
            if has_objects { output::print_line(describe_takeover(recovery.identity().cluster)) } else { Ok(()) }
        }
    }
}

fn collect_warnings(recovery: &Recovery, missing: &MissingArtifacts, missing_objects: usize) -> Vec<String> {
    let mut warnings: Vec<_> = recovery.groups().iter().filter_map(GroupReport::problem).collect();
    for CopyReport { node, state } in recovery.groups().iter().flat_map(|group| &group.copies) {
        if let CopyState::Unreadable(why) = state {
            warnings.push(format!("{node}: {why}"));
        }
    }

    if !missing.artifacts.is_empty() {
        let functions: Vec<_> = missing.functions.iter().map(ToString::to_string).collect();
        warnings.push(format!(
            "this node lacks {}, of the functions {}. Name the other survivors with --from, or deploy \
             the code again",
            output::format_count(missing.artifacts.len(), "artifact"),
            output::join_names(&functions)
        ));
    }
    if missing_objects > 0 {
        warnings.push(format!(
            "the content of {} is not on this node. Unless it is in an S3 bucket, name the other survivors \
             with --from",
            output::format_count(missing_objects, "object")
        ));
    }
    warnings
}

fn format_position(log_end: [u64; 3]) -> String {
    log_end.map(|number| number.to_string()).join(".")
}

fn format_groups(groups: &[GroupReport]) -> String {
    let mut rows = Vec::new();
    for group in groups {
        let best = group.best();
        for (index, CopyReport { node, state }) in group.copies.iter().enumerate() {
            let [position, last_write, entries] = match state {
                CopyState::Stored { log_end, last_write_ms, entries, .. } => {
                    let last_write = last_write_ms.map(output::format_time).unwrap_or_default();
                    [format_position(*log_end), last_write, entries.to_string()]
                }
                CopyState::Missing | CopyState::Unreadable(_) => Default::default(),
            };
            let is_taken = output::yes_or_dash(best == Some(index));
            let state = state_name(state).to_owned();
            rows.push([group.name.to_owned(), node.to_string(), state, position, last_write, entries, is_taken]);
        }
    }
    output::format_table(["GROUP", "NODE", "COPY", "POSITION", "LAST WRITE", "ENTRIES", "TAKEN"], rows)
}

const fn state_name(state: &CopyState) -> &'static str {
    match state {
        CopyState::Missing => "missing",
        CopyState::Unreadable(_) => "unreadable",
        CopyState::Stored { has_left: true, .. } => "left",
        CopyState::Stored { has_left: false, .. } => "member",
    }
}

/// Where the catalog's log ends on the node that is recovered.
fn own_log_end(recovery: &Recovery) -> Option<[u64; 3]> {
    match recovery.groups().first()?.copies.first()?.state {
        CopyState::Stored { log_end, .. } => Some(log_end),
        CopyState::Missing | CopyState::Unreadable(_) => None,
    }
}

fn describe_candidate(recovery: &Recovery) -> String {
    let NodeIdentity { name, cluster, .. } = recovery.identity();
    format!(
        "node {name} of cluster {cluster} would continue with {}; its own catalog log ends at {}. Any \
         survivor may lack the latest writes of a group, so name all others with --from: each group is taken from the \
         highest position. With --yes, this node becomes the only member of a new cluster",
        output::format_count(recovery.catalog().functions.len(), "function"),
        format_position(own_log_end(recovery).unwrap_or_default())
    )
}

fn to_document(
    recovery: &Recovery,
    node: Option<&RecoveredNode>,
    missing: &MissingArtifacts,
    missing_objects: usize,
    warnings: &[String],
) -> Value {
    let mut document = match node {
        Some(node) => new_cluster_document(&node.identity, &node.catalog, missing),
        None => new_cluster_document(recovery.identity(), recovery.catalog(), missing),
    };
    document["log_end"] = json!(own_log_end(recovery).filter(|_| node.is_none()));
    document["missing"]["objects"] = json!(missing_objects);
    document["groups"] = recovery.groups().iter().map(group_document).collect();
    document["warnings"] = json!(warnings);
    document
}

fn group_document(group: &GroupReport) -> Value {
    let copy_document = |CopyReport { node, state }: &CopyReport| match state {
        CopyState::Stored { log_end, last_write_ms, entries, .. } => json!({
            "node": node, "copy": state_name(state), "log_end": log_end, "last_write_ms": last_write_ms,
            "entries": entries,
        }),
        CopyState::Missing | CopyState::Unreadable(_) => json!({ "node": node, "copy": state_name(state) }),
    };
    let copies: Vec<_> = group.copies.iter().map(copy_document).collect();
    json!({ "name": group.name, "taken_from": group.best().map(|index| &group.copies[index].node), "copies": copies })
}

pub(super) fn new_cluster_document(identity: &NodeIdentity, catalog: &Catalog, missing: &MissingArtifacts) -> Value {
    let functions: Vec<_> = missing.functions.iter().map(ToString::to_string).collect();
    json!({
        "cluster": identity.cluster, "node": identity.node, "name": identity.name, "revision": catalog.revision,
        "log_end": null, "functions": catalog.functions.len(), "lost_secrets": lost_secrets(catalog),
        "missing": { "artifacts": missing.artifacts, "functions": functions },
    })
}

/// The secrets whose values were lost with the keys of the old cluster.
fn lost_secrets(catalog: &Catalog) -> Vec<String> {
    let secrets = catalog.secrets.values().filter(|secret| secret.value.is_none());
    // Certificates are ordered again.
    let own = secrets.filter(|secret| secret.name.namespace.as_str() != onrush_types::ACME_NAMESPACE);
    own.map(|secret| secret.name.to_string()).collect()
}

pub(super) fn print_lost_secrets(catalog: &Catalog) {
    let lost = lost_secrets(catalog);
    if !lost.is_empty() {
        output::print_note(format_args!(
            "warning: the values of these secrets are lost, because a backup does not contain the keys: {}. Set them \
             again with `onrush secret set`, or restore the backup into another directory with --keys",
            lost.join(", ")
        ));
    }
}

/// The first node of a new cluster, and what to do next.
pub(super) fn describe_new_cluster(node: &RecoveredNode, data_dir: &Path) -> String {
    let is_private = data_dir.join("trust.json").is_file();
    let new_tokens = || {
        let dir = data_dir.display();
        format!(". Once it is ready, the new tokens are in {dir}/admin-token and {dir}/join-token")
    };
    format!(
        "node {} is the first one of the new cluster {}, with {}. Start it, and let other nodes join with \
         empty data directories{}",
        node.identity.name,
        node.identity.cluster,
        output::format_count(node.catalog.functions.len(), "function"),
        if is_private { new_tokens() } else { String::new() }
    )
}

/// What a new cluster does about the S3 folder of its predecessor.
pub(super) fn describe_takeover(original: ClusterId) -> String {
    format!(
        "If objects are in an S3 bucket, the new cluster only reads them. Once the old cluster has stopped, let the \
         new one write there: set take-over = \"{original}\" in [tune.objects.s3]"
    )
}
