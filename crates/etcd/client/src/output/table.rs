//! The two table styles.

use cli::table::Table;

/// Quorate's style: left-aligned columns without borders.
pub(super) fn columns<const N: usize>(headings: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut table = Table::new(&headings);
    rows.into_iter().for_each(|row| table.row(row));
    table.text()
}

/// etcdctl's style: borders, centered headings and right-aligned cells.
pub(super) fn bordered<const N: usize>(headings: [&str; N], rows: &[[String; N]]) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).fold(headings[column].len(), usize::max);
    let widths: [usize; N] = std::array::from_fn(width);
    let border = format!("+{}+\n", widths.map(|width| "-".repeat(width + 2)).join("+"));
    let mut text = border.clone();
    for (heading, width) in headings.iter().zip(widths) {
        text += &format!("| {:^width$} ", heading.to_uppercase());
    }
    text += &format!("|\n{border}");
    for row in rows {
        for (cell, width) in row.iter().zip(widths) {
            text += &format!("| {cell:>width$} ");
        }
        text += "|\n";
    }
    if rows.is_empty() { text } else { text + &border }
}

/// Formats a key or value for a table cell, escaping it if it contains control characters or invalid UTF-8.
pub(super) fn cell(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.chars().any(storage::needs_escape) => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    }
}
