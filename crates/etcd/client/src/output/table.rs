//! The two table styles.

use cli::table::Table;
use unicode_width::UnicodeWidthStr;

/// Width at which a cell of a bordered table wraps, unless one of its words is longer.
const WRAP_WIDTH: usize = 30;

/// Quorate's style: left-aligned columns without borders.
pub(super) fn columns<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let mut table = Table::new(&headings);
    rows.into_iter().for_each(|row| table.row(row));
    table.text()
}

/// etcdctl's style: borders, centered headings and right-aligned cells.
pub(super) fn bordered<const N: usize>(headings: [&str; N], rows: &[[String; N]]) -> String {
    let rows: Vec<_> = rows.iter().map(|row| row.each_ref().map(|cell| wrap(cell))).collect();
    let width = |column: usize| {
        rows.iter().map(|row| row[column].1).fold(headings[column].len(), usize::max)
    };
    let widths: [usize; N] = std::array::from_fn(width);
    let border = format!("+{}+\n", widths.map(|width| "-".repeat(width + 2)).join("+"));
    let mut text = border.clone();
    for (heading, width) in headings.iter().zip(widths) {
        text += &format!("| {:^width$} ", heading.to_uppercase());
    }
    text += &format!("|\n{border}");
    for row in &rows {
        for line in 0..row.iter().map(|(lines, _)| lines.len()).max().unwrap_or_default() {
            for ((lines, _), width) in row.iter().zip(widths) {
                let cell = lines.get(line).map_or("", String::as_str);
                text += &format!("| {}{cell} ", " ".repeat(width.saturating_sub(cell.width())));
            }
            text += "|\n";
        }
    }
    text + &border
}

/// Breaks a cell into lines with minimum raggedness, like Go's tablewriter. Also returns the width
/// of the cell.
fn wrap(cell: &str) -> (Vec<String>, usize) {
    let words: Vec<_> = cell.split([' ', '\n']).collect();
    let limit =
        words.iter().map(|word| word.width()).fold(cell.width().min(WRAP_WIDTH), usize::max);
    // For the text from each word on: the lowest cost, and the end of its first line.
    let mut best = vec![(0, words.len()); words.len()];
    for start in (0..words.len()).rev() {
        let slack = |end: usize| limit.checked_sub(words[start..end].join(" ").width());
        if slack(words.len()).is_none() {
            let breaks = (start + 1..words.len())
                .map_while(|end| Some((slack(end)?.pow(2) + best[end].0, end)));
            best[start] = breaks.min().expect("every word fits on a line");
        }
    }
    let starts = std::iter::successors(Some(0), |&start: &usize| {
        Some(best[start].1).filter(|&end| end < words.len())
    });
    (starts.map(|start| words[start..best[start].1].join(" ")).collect(), limit)
}

/// Formats a key or value for a table cell, escaping it if it contains control characters or
/// invalid UTF-8.
pub(super) fn cell(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.chars().any(storage::needs_escape) => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    }
}
