//! `doctor`: checks whether this machine can run a node, and whether the cluster is well.

mod cluster;
mod limits;
mod machine;
mod triggers;

use serde::Serialize;

pub(super) use self::limits::find_limit_warnings;
use super::CommandContext;
use crate::{
    args::{DoctorArgs, OutputFormat},
    error::CliError,
    output,
};

/// The result of one check.
#[derive(Debug, Serialize)]
struct Finding {
    check: String,
    state: FindingState,
    found: String,
    /// What to do about it.
    #[serde(skip_serializing_if = "Option::is_none")]
    remedy: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum FindingState {
    Ok,
    /// It works, but could be better.
    Note,
    Wrong,
}

impl Finding {
    fn ok(check: impl Into<String>, found: impl Into<String>) -> Self {
        Self { check: check.into(), state: FindingState::Ok, found: found.into(), remedy: None }
    }

    fn note(check: impl Into<String>, found: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { state: FindingState::Note, remedy: Some(remedy.into()), ..Self::ok(check, found) }
    }

    fn wrong(check: impl Into<String>, found: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { state: FindingState::Wrong, remedy: Some(remedy.into()), ..Self::ok(check, found) }
    }

    /// The finding in one line.
    fn to_line(&self) -> String {
        let state = match self.state {
            FindingState::Ok => "ok",
            FindingState::Note => "note",
            FindingState::Wrong => "wrong",
        };
        let remedy = self.remedy.as_ref().map(|remedy| format!(". {remedy}")).unwrap_or_default();
        output::replace_control_characters(&format!("{state:<6}{:<16}{}{remedy}", self.check, self.found))
    }
}

pub(super) async fn run(context: &CommandContext, args: &DoctorArgs) -> Result<(), CliError> {
    let mut findings = machine::check(&args.data_dir).await;
    findings.extend(cluster::check(&context.connection).await);
    match context.format {
        OutputFormat::Json => output::print_json(&findings)?,
        OutputFormat::Table => findings.iter().try_for_each(|finding| output::print_line(finding.to_line()))?,
    }
    match findings.iter().filter(|finding| finding.state == FindingState::Wrong).count() {
        0 => Ok(()),
        1 => Err(CliError::internal("1 check found something wrong")),
        count => Err(CliError::internal(format!("{count} checks found something wrong"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_is_one_line_with_its_remedy() {
        let finding = Finding::wrong("open files", "1024", "Raise the limit");
        assert_eq!(finding.to_line(), "wrong open files      1024. Raise the limit");
        assert_eq!(Finding::ok("disk", "80 GiB free").to_line(), "ok    disk            80 GiB free");
    }
}
