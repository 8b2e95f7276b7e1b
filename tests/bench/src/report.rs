//! Writes saved results as Markdown, between two markers of a page. The text around the markers stays.
//!
//! The page has one line for each row. Tables, methods, the versions of peers and the machine's load are only printed
//! after a run.

use anyhow::{Context as _, ensure};

use crate::{
    claim::{Claim, ClaimVerdict},
    number_format::format_number,
    results::{RowResult, SavedResult},
    rows::ALL_ROWS,
};

const BEGIN: &str = "<!-- bench:rows -->";
const END: &str = "<!-- /bench:rows -->";

/// Returns the page with these results between its markers. Rows without results are left out.
pub(crate) fn update_page(page: &str, results: &[SavedResult]) -> anyhow::Result<String> {
    let missing = || format!("the page needs the lines `{BEGIN}` and `{END}`: the results go between them");
    let (before, rest) = page.split_once(BEGIN).with_context(missing)?;
    let (_, after) = rest.split_once(END).with_context(missing)?;

    let mut text = describe_build(results)? + "\n";
    add_head(&mut text, &["row", "workload", "measured"]);
    for row in ALL_ROWS {
        let Some(saved) = results.iter().find(|saved| saved.row == row.name) else { continue };
        let name = format!("`{}`{}", row.name, if saved.quick { " (quick)" } else { "" });
        let claims: Vec<_> = saved.result.claims.iter().map(format_claim).collect();
        let measured = if claims.is_empty() { saved.result.notes.join(" ") } else { claims.join("; ") };
        add_line(&mut text, &[&name, row.title, &measured]);
    }
    Ok(format!("{before}{BEGIN}\n\n{text}\n{END}{after}"))
}

fn format_claim(claim: &Claim) -> String {
    let figure = format!("{}: {}", claim.name, with_unit(claim.value, &claim.unit));
    if claim.verdict() == ClaimVerdict::ThresholdMissed {
        return format!("{figure}, which **misses** {}", with_unit(claim.threshold, &claim.unit));
    }
    figure
}

/// Names the commit and the machine. Fails unless all results are of one build on one processor.
fn describe_build(results: &[SavedResult]) -> anyhow::Result<String> {
    let first = results.first().context("there are no results: run `./x bench all` first")?;
    let facts = &first.facts;
    for other in results {
        ensure!(
            other.facts.build() == facts.build() && other.facts.processor == facts.processor,
            "the rows {} and {} are of different builds or processors: measure the older one again",
            first.row,
            other.row
        );
    }

    Ok(wrap(&format!("Measured with {} and Linux {} on an {}.", facts.build(), facts.kernel, facts.processor)))
}

fn with_unit(value: f64, unit: &str) -> String {
    let space = if unit.is_empty() || unit == "%" { "" } else { " " };
    format!("{}{space}{unit}", format_number(value))
}

/// Formats the result of a run that has just ended, with its verdicts.
pub(crate) fn format_run(saved: &SavedResult) -> String {
    let mut text = format_section(saved);
    let facts = &saved.facts;
    text += &wrap(&format!(
        "Commit {}, {} cores ({}), Linux {}; {}. Others used {} % of the machine (load average at the end {}).",
        facts.commit,
        facts.cores,
        facts.processor,
        facts.kernel,
        facts.versions.join("; "),
        facts.others_percent,
        facts.load_average
    ));
    let Some(verdict) = ClaimVerdict::of_all(&saved.result.claims) else { return text };

    text.push('\n');
    add_head(&mut text, &["claim", "threshold", "target", "measured", "verdict"]);
    for claim in &saved.result.claims {
        let [threshold, target, value] =
            [claim.threshold, claim.target, claim.value].map(|value| with_unit(value, &claim.unit));
        add_line(&mut text, &[&claim.name, &threshold, &target, &value, claim.verdict().label()]);
    }
    text + &format!("\n{}: {}\n", saved.row, verdict.label())
}

/// Formats the result of one row: its table or its claims, and its method.
fn format_section(saved: &SavedResult) -> String {
    let RowResult { claims, table, notes } = &saved.result;
    let title = ALL_ROWS.iter().find(|row| row.name == saved.row).map_or("", |row| row.title);
    let mut text = format!("\n### {}\n\n{}\n", saved.row, wrap(&format!("{title}.")));
    if !table.lines.is_empty() {
        add_head(&mut text, &as_strs(&table.head));
        for cells in &table.lines {
            add_line(&mut text, &as_strs(cells));
        }
        text.push('\n');
    } else if !claims.is_empty() {
        for claim in claims {
            text += &format!("- {}: {}\n", claim.name, with_unit(claim.value, &claim.unit));
        }
        text.push('\n');
    }

    let quick = if saved.quick { " (`--quick`)" } else { "" };
    text + &wrap(&format!("{}{quick}", notes.join(" ")))
}

/// Formats a paragraph in lines of at most 118 characters.
fn wrap(text: &str) -> String {
    const MAX_LINE: usize = 118;
    let mut paragraph = String::new();
    let mut length = 0;
    for word in text.split_whitespace() {
        let word_length = word.chars().count();
        if length + 1 + word_length > MAX_LINE {
            paragraph.push('\n');
            length = 0;
        } else if length > 0 {
            paragraph.push(' ');
            length += 1;
        }
        paragraph.push_str(word);
        length += word_length;
    }
    paragraph + "\n"
}

fn as_strs(cells: &[String]) -> Vec<&str> {
    cells.iter().map(String::as_str).collect()
}

/// Adds the head of a table.
fn add_head(text: &mut String, cells: &[&str]) {
    add_line(text, cells);
    *text += &format!("|{}\n", "---|".repeat(cells.len()));
}

fn add_line(text: &mut String, cells: &[&str]) {
    *text += &format!("| {} |\n", cells.join(" | "));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{claim::Goals, machine_facts::MachineFacts};

    fn saved_result() -> SavedResult {
        let facts = MachineFacts {
            processor: "AMD EPYC".into(),
            cores: 2,
            kernel: "6".into(),
            date: "2026-01-01".into(),
            commit: "abc".into(),
            versions: vec!["onrush 1 (commit abc, cluster version 9)".into()],
            others_percent: 3.0,
            load_average: "1".into(),
        };
        let claims = vec![Claim::at_least("rate", "x", Goals { threshold: 2.0, target: 3.5 }, 2.513)];
        let result = RowResult { claims, ..RowResult::default() };
        SavedResult { row: ALL_ROWS[0].name.to_owned(), quick: true, facts, result }
    }

    #[test]
    fn results_go_between_the_markers_and_the_rest_stays() {
        let page = format!("intro\n{BEGIN}\n\n### fresh\n\nSTALE\n\n### cached\n\nSTALE\n{END}\noutro\n");
        let updated = update_page(&page, &[saved_result()]).unwrap();
        assert!(updated.starts_with("intro\n") && updated.ends_with("\noutro\n"), "{updated}");
        assert!(!updated.contains("STALE"), "{updated}");
        assert!(
            updated.contains("with onrush 1 (commit abc, cluster version 9) and Linux 6 on an AMD EPYC.\n"),
            "{updated}"
        );
        assert!(updated.contains("` (quick) | ") && updated.contains("| rate: 2.51 x |\n"), "{updated}");
        assert_eq!(update_page(&updated, &[saved_result()]).unwrap(), updated, "a second update changes nothing");
    }

    #[test]
    fn the_page_names_a_missed_threshold() {
        let claim = Claim::at_least("rate", "x", Goals { threshold: 2.0, target: 3.5 }, 1.25);
        assert_eq!(format_claim(&claim), "rate: 1.25 x, which **misses** 2 x");
    }

    #[test]
    fn results_of_two_builds_or_processors_are_refused() {
        let page = format!("{BEGIN}\n{END}");
        let mut other_build = saved_result();
        other_build.facts.versions = vec!["onrush 1 (commit def, cluster version 9)".into()];
        let mut other_processor = saved_result();
        other_processor.facts.processor = "Intel Xeon".into();

        for other in [other_build, other_processor] {
            let error = update_page(&page, &[saved_result(), other]).unwrap_err();
            assert!(error.to_string().contains("different builds or processors"), "{error}");
        }
    }

    #[test]
    fn only_a_run_shows_verdicts_and_the_load_of_the_machine() {
        let page = update_page(&format!("{BEGIN}\n{END}"), &[saved_result()]).unwrap();
        let run = format_run(&saved_result());
        for text in ["threshold met", "Others used", "Commit abc"] {
            assert!(run.contains(text) && !page.contains(text), "{text}");
        }
    }

    #[test]
    fn a_page_without_markers_is_refused() {
        assert!(update_page("nothing", &[saved_result()]).is_err());
    }
}
