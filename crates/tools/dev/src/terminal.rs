//! Full-screen terminal rendering of text boxes.

use crossterm::cursor::{Hide, MoveTo, Show};
use crossterm::style::{ContentStyle, PrintStyledContent, StyledContent};
use crossterm::terminal::{self, Clear, ClearType, EnterAlternateScreen, LeaveAlternateScreen};
use crossterm::{execute, queue};
use std::io::{self, Write, stdout};
use unicode_width::UnicodeWidthChar;

/// A line of styled spans.
pub(super) type Line = Vec<StyledContent<String>>;

/// The terminal in raw mode. Its previous state is restored on drop.
pub(super) struct Terminal {
    /// The last lines drawn and the terminal size at that time.
    last_frame: (Vec<Line>, (u16, u16)),
}

impl Terminal {
    pub(super) fn enter() -> io::Result<Terminal> {
        terminal::enable_raw_mode()?;
        let terminal = Terminal { last_frame: Default::default() };
        execute!(stdout(), EnterAlternateScreen, Hide)?;
        Ok(terminal)
    }

    /// Draws `lines(width, height)`. Only changed lines are rewritten, so that text selection keeps
    /// working.
    pub(super) fn draw(&mut self, lines: impl FnOnce(usize, usize) -> Vec<Line>) -> io::Result<()> {
        let size @ (width, height) = terminal::size()?;
        let mut out = Vec::new();
        if self.last_frame.1 != size {
            queue!(out, Clear(ClearType::All))?;
            self.last_frame.0.clear();
        }
        let lines = lines(width.into(), height.into());
        for (row, line) in (0..height)
            .zip(&lines)
            .filter(|(row, line)| self.last_frame.0.get(usize::from(*row)) != Some(line))
        {
            queue!(out, MoveTo(0, row))?;
            line.iter().try_for_each(|span| {
                let text = storage::escape_controls(span.content(), &[]);
                queue!(out, PrintStyledContent(span.style().apply(text)))
            })?;
        }
        self.last_frame = (lines, size);
        stdout().write_all(&out)?;
        stdout().flush()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = execute!(stdout(), Show, LeaveAlternateScreen);
        let _ = terminal::disable_raw_mode();
    }
}

/// Frames `lines` in a box of exactly the given size, truncating any overflow.
pub(super) fn boxed(title: &str, lines: Vec<Line>, width: usize, height: usize) -> Vec<Line> {
    let inner = width.saturating_sub(2);
    let framed = |left: &str, line, filler, right: &str| {
        [vec![plain(left)], fit(line, inner, filler), vec![plain(right)]].concat()
    };
    let body =
        lines.into_iter().chain(std::iter::repeat_with(Line::new)).take(height.saturating_sub(2));
    let mut all = vec![framed("┌", vec![plain(&format!(" {title} "))], '─', "┐")];
    all.extend(body.map(|line| framed("│", line, ' ', "│")));
    all.push(framed("└", Line::new(), '─', "┘"));
    all.truncate(height);
    all
}

/// Pads or truncates a line to `width` columns and strips control characters.
pub(super) fn fit(line: Line, width: usize, filler: char) -> Line {
    let mut fitted = Line::new();
    let mut used = 0;
    'line: for span in line {
        let mut text = String::new();
        for (ch, columns) in span.content().chars().filter_map(|ch| Some((ch, ch.width()?))) {
            if used + columns > width {
                fitted.push(span.style().apply(text));
                break 'line;
            }
            text.push(ch);
            used += columns;
        }
        fitted.push(span.style().apply(text));
    }
    fitted.push(plain(&filler.to_string().repeat(width - used)));
    fitted
}

pub(super) fn plain(text: &str) -> StyledContent<String> {
    ContentStyle::new().apply(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn box_has_fixed_size_and_strips_control_characters() {
        let lines = ["a\x1b[2J\n", "日本語です", "too long for it"].map(|text| vec![plain(text)]);
        let text =
            |line: &Line| line.iter().map(|span| span.content().as_str()).collect::<String>();
        let drawn: Vec<String> = boxed("why", lines.into(), 9, 6).iter().map(text).collect();
        assert_eq!(
            drawn,
            ["┌ why ──┐", "│a[2J   │", "│日本語 │", "│too lon│", "│       │", "└───────┘"]
        );
        assert!(boxed("why", Vec::new(), 0, 0).is_empty());
    }
}
