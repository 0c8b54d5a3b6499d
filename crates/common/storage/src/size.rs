//! Formats sizes for messages.

/// Formats a size like etcdutl (go-humanize): SI units, with at least two significant digits.
pub fn format_size(bytes: u64) -> String {
    let units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= 1000.0 && unit + 1 < units.len() {
        value /= 1000.0;
        unit += 1;
    }
    let value = if unit == 0 { value } else { (value * 10.0 + 0.5).floor() / 10.0 };
    let digits = usize::from(unit > 0 && value < 10.0);
    format!("{value:.digits$} {}", units[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_match_etcdutl() {
        let sizes = [7, 999, 1000, 24_576, 131_072, 9_949_999, 2_147_483_648].map(format_size);
        assert_eq!(sizes, ["7 B", "999 B", "1.0 kB", "25 kB", "131 kB", "9.9 MB", "2.1 GB"]);
    }
}
