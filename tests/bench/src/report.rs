//! Writes saved results as Markdown, between two markers of a page. The text around the markers stays.
//!
//! The page has figures and methods. Verdicts and the machine's load are only printed after a run.

use anyhow::Context as _;

use crate::{
    claim::{Claim, ClaimVerdict},
    number_format::format_number,
    results::SavedResult,
    rows::{ALL_ROWS, BenchRow},
};

const BEGIN: &str = "<!-- bench:rows -->";
const END: &str = "<!-- /bench:rows -->";

/// Returns the page with new results between its markers.
pub(crate) fn update_page(page: &str, results: &[SavedResult]) -> anyhow::Result<String> {
    let missing = || format!("the page needs the lines `{BEGIN}` and `{END}`: the results go between them");
    let (before, rest) = page.split_once(BEGIN).with_context(missing)?;
    let (_, after) = rest.split_once(END).with_context(missing)?;
    Ok(format!("{before}{BEGIN}\n\n{}{END}{after}", format_results(results)))
}

/// A table of all rows, then a section for each row that has results.
fn format_results(results: &[SavedResult]) -> String {
    let mut text = String::new();
    add_head(&mut text, &["row", "what", "measured"]);
    let mut sections = String::new();
    for row in ALL_ROWS {
        let Some(saved) = results.iter().find(|saved| saved.row == row.name) else {
            add_line(&mut text, &[row.name, row.title, "never run"]);
            continue;
        };
        let link = format!("[{}](#{})", row.name, heading_anchor(row));
        add_line(&mut text, &[&link, row.title, &summarize_claims(saved)]);
        sections.push('\n');
        sections.push_str(&format_section(saved));
    }
    text + &sections
}

/// The anchor that GitHub gives to the heading of a row.
fn heading_anchor(row: &BenchRow) -> String {
    row.name.replace(' ', "-")
}

fn summarize_claims(saved: &SavedResult) -> String {
    let claims: Vec<_> = saved.result.claims.iter().map(summarize_claim).collect();
    let quick = if saved.quick { " (quick)" } else { "" };
    if claims.is_empty() { "see below".to_owned() } else { format!("{}{quick}", claims.join("; ")) }
}

fn summarize_claim(claim: &Claim) -> String {
    format!("{} {}", claim.name, with_unit(claim.value, &claim.unit))
}

fn with_unit(value: f64, unit: &str) -> String {
    let space = if unit.is_empty() || unit == "%" { "" } else { " " };
    format!("{}{space}{unit}", format_number(value))
}

/// Formats the result of a run that has just ended, with its verdicts.
pub(crate) fn format_run(saved: &SavedResult) -> String {
    let mut text = format_section(saved);
    let load = &saved.facts;
    text += &wrap_item(&format!(
        "Others used {} % of the machine meanwhile (load average at the end {}).",
        load.others_percent, load.load_average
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

/// Formats the result of one row: its table, and how it was measured.
fn format_section(saved: &SavedResult) -> String {
    let title = ALL_ROWS.iter().find(|row| row.name == saved.row).map_or("", |row| row.title);
    let mut text = format!("### {}\n\n{title}.\n\n", saved.row);
    let table = &saved.result.table;
    if !table.lines.is_empty() {
        add_head(&mut text, &as_strs(&table.head));
        for cells in &table.lines {
            add_line(&mut text, &as_strs(cells));
        }
        text.push('\n');
    }
    for note in &saved.result.notes {
        text += &wrap_item(note);
    }
    text + &format_facts(saved)
}

fn format_facts(saved: &SavedResult) -> String {
    let facts = &saved.facts;
    let quick = if saved.quick { ", **quick**: short rounds" } else { "" };
    wrap_item(&format!(
        "{}, commit {}, {} ({} cores), Linux {}{quick}. {}.",
        facts.date,
        facts.commit,
        facts.processor,
        facts.cores,
        facts.kernel,
        facts.versions.join("; "),
    ))
}

/// Formats an item of a list in lines of at most 118 characters.
fn wrap_item(text: &str) -> String {
    const MAX_LINE: usize = 118;
    let mut item = "-".to_owned();
    let mut length = 1;
    for word in text.split(' ') {
        let word_length = word.chars().count();
        if length + 1 + word_length > MAX_LINE {
            item.push_str("\n ");
            length = 1;
        }
        item.push(' ');
        item.push_str(word);
        length += 1 + word_length;
    }
    item.push('\n');
    item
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
    use crate::{claim::Goals, machine_facts::MachineFacts, results::RowResult};

    fn saved_result() -> SavedResult {
        let facts = MachineFacts {
            processor: "a processor".into(),
            cores: 2,
            kernel: "6".into(),
            date: "2026-01-01".into(),
            commit: "abc".into(),
            versions: vec!["onrush 1".into()],
            others_percent: 3.0,
            load_average: "1".into(),
        };
        let claims = vec![Claim::at_least("rate", "x", Goals { threshold: 2.0, target: 3.5 }, 2.513)];
        let result = RowResult { claims, ..RowResult::default() };
        SavedResult { row: ALL_ROWS[0].name.to_owned(), quick: true, facts, result }
    }

    #[test]
    fn results_go_between_the_markers_and_the_rest_stays() {
        let page = format!("intro\n{BEGIN}\nSTALE\n{END}\noutro\n");
        let updated = update_page(&page, &[saved_result()]).unwrap();
        assert!(updated.starts_with("intro\n") && updated.ends_with("\noutro\n"), "{updated}");
        assert!(!updated.contains("STALE"), "{updated}");
        assert!(updated.contains("rate 2.51 x (quick)"), "{updated}");
        assert_eq!(updated.matches("never run").count(), ALL_ROWS.len() - 1);
        assert_eq!(update_page(&updated, &[saved_result()]).unwrap(), updated, "a second update changes nothing");
    }

    #[test]
    fn only_a_run_shows_verdicts_and_the_load_of_the_machine() {
        let page = format_results(&[saved_result()]);
        let run = format_run(&saved_result());
        for text in ["threshold met", "load average"] {
            assert!(run.contains(text) && !page.contains(text), "{text}");
        }
    }

    #[test]
    fn a_page_without_markers_is_refused() {
        assert!(update_page("nothing", &[]).is_err());
    }
}
