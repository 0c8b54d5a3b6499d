//! Renders an SVG bar chart that compares the original with Quorate.

use std::fmt::Write as _;

/// One metric's value for both implementations.
pub(super) struct Pair {
    pub(super) title: String,
    pub(super) theirs: f64,
    pub(super) ours: f64,
}

const WIDTH: f64 = 720.0;
const BAR_HEIGHT: f64 = 18.0;
const PAIR_HEIGHT: f64 = 78.0;
const LEFT_MARGIN: f64 = 90.0;
/// Margin for the value label after the longest bar.
const RIGHT_MARGIN: f64 = 80.0;

/// Each pair is scaled independently, since only its ratio matters.
pub(super) fn draw(original: &str, pairs: &[Pair]) -> String {
    let height = PAIR_HEIGHT * pairs.len() as f64 + 16.0;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
         viewBox=\"0 0 {WIDTH} {height}\" font-family=\"sans-serif\" font-size=\"13\">\n<rect \
         width=\"100%\" height=\"100%\" fill=\"#ffffff\"/>\n"
    );
    for (index, pair) in pairs.iter().enumerate() {
        let top = 8.0 + PAIR_HEIGHT * index as f64;
        text(&mut svg, 8.0, top + 16.0, "#1f2328", &pair.title);
        let scale = (WIDTH - LEFT_MARGIN - RIGHT_MARGIN)
            / pair.theirs.max(pair.ours).max(f64::MIN_POSITIVE);
        let bars = [(original, pair.theirs, "#8c959f"), ("Quorate", pair.ours, "#1a7f37")];
        for (row, (name, value, colour)) in bars.into_iter().enumerate() {
            let y = top + 24.0 + row as f64 * (BAR_HEIGHT + 3.0);
            let width = value * scale;
            text(&mut svg, 8.0, y + 14.0, "#59636e", name);
            writeln!(
                svg,
                "<rect x=\"{LEFT_MARGIN}\" y=\"{y}\" width=\"{width:.1}\" height=\"{BAR_HEIGHT}\" \
                 fill=\"{colour}\"/>"
            )
            .expect("writing to a String cannot fail");
            text(
                &mut svg,
                LEFT_MARGIN + width + 6.0,
                y + 14.0,
                "#1f2328",
                &super::page::round(value),
            );
        }
    }
    svg.push_str("</svg>\n");
    svg
}

fn text(svg: &mut String, x: f64, y: f64, colour: &str, text: &str) {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    writeln!(svg, "<text x=\"{x:.1}\" y=\"{y:.1}\" fill=\"{colour}\">{text}</text>")
        .expect("writing to a String cannot fail");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_scaled_to_the_larger_value() {
        let svg =
            draw("Java 3.9.3", &[Pair { title: "a < b".to_owned(), theirs: 200.0, ours: 50.0 }]);
        assert!(svg.contains("width=\"550.0\"") && svg.contains("width=\"137.5\""), "{svg}");
        assert!(svg.contains("a &lt; b"), "{svg}");
    }
}
