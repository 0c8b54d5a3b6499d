//! Tables with borders: headings in the middle, cells on the right.

/// Rows under headings.
pub(in super::super) fn table(headings: &[&str], rows: &[Vec<String>]) -> String {
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count());
        cells.chain([headings[column].len()]).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..headings.len()).map(width).collect();
    let border = widths.iter().map(|width| format!("+{}", "-".repeat(width + 2))).collect::<String>() + "+\n";
    let mut text = border.clone();
    for (heading, &width) in headings.iter().zip(&widths) {
        let before = (width - heading.len()) / 2;
        text += &format!("| {:before$}{:rest$} ", "", heading.to_uppercase(), rest = width - before);
    }
    text += &format!("|\n{border}");
    for row in rows {
        for (cell, width) in row.iter().zip(&widths) {
            text += &format!("| {cell:>width$} ");
        }
        text += "|\n";
    }
    if rows.is_empty() { text } else { text + &border }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headings_are_in_the_middle_and_cells_on_the_right() {
        let rows = [["127.0.0.1:12600", "true"].map(str::to_owned).to_vec()];
        let wanted = "\
+-----------------+--------+
|    ENDPOINT     | HEALTH |
+-----------------+--------+
| 127.0.0.1:12600 |   true |
+-----------------+--------+
";
        assert_eq!(table(&["endpoint", "health"], &rows), wanted);
    }
}
