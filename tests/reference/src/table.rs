//! Markdown tables.

/// A table with one line per row. A `|` in a cell is escaped.
pub fn table<const N: usize>(header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut text = format!("| {} |\n|{}\n", header.join(" | "), "---|".repeat(N));
    for row in rows {
        let cells = row.map(|cell| cell.replace('|', "\\|").replace('\n', " "));
        text.push_str(&format!("| {} |\n", cells.join(" | ")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_cannot_end_its_column_or_row() {
        let text = table(["a", "b"], [["1|3".to_owned(), "x\ny".to_owned()]]);
        assert_eq!(text, "| a | b |\n|---|---|\n| 1\\|3 | x y |\n");
    }
}
