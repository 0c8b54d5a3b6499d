//! ASN.1 in DER, as far as certificates need it: a tag, a length and what is in it.

use std::time::{SystemTime, UNIX_EPOCH};

/// A reader over the remaining DER bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DerReader<'a>(pub(crate) &'a [u8]);

/// One element.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DerElement<'a> {
    pub(crate) tag: u8,
    pub(crate) contents: &'a [u8],
    /// With tag and length.
    pub(crate) whole: &'a [u8],
}

pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
pub(crate) const UTF8: u8 = 0x0c;
pub(crate) const UTC_TIME: u8 = 0x17;
pub(crate) const TIME: u8 = 0x18;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;

impl<'a> DerReader<'a> {
    /// The next element; `None` at the end, and where none is whole.
    pub(crate) fn next(&mut self) -> Option<DerElement<'a>> {
        let [tag, length, rest @ ..] = self.0 else { return None };
        let (length, rest) = match length {
            0..=0x7f => (usize::from(*length), rest),
            // Nothing that is read here is longer than four bytes can say.
            0x81..=0x84 => {
                let (digits, rest) = rest.split_at_checked(usize::from(length & 0x7f))?;
                (digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit)), rest)
            }
            _ => return None,
        };
        let (contents, after) = rest.split_at_checked(length)?;
        let whole = &self.0[..self.0.len() - after.len()];
        self.0 = after;
        Some(DerElement { tag: *tag, contents, whole })
    }

    /// The next element if it has this tag; if not, it stays where it is.
    pub(crate) fn take(&mut self, tag: u8) -> Option<DerElement<'a>> {
        if self.0.first() == Some(&tag) { self.next() } else { None }
    }

    /// What is in the next element, which must have this tag.
    pub(crate) fn within(&mut self, tag: u8) -> Option<DerReader<'a>> {
        self.take(tag).map(|element| DerReader(element.contents))
    }

    /// All elements from here on.
    pub(crate) fn rest(mut self) -> impl Iterator<Item = DerElement<'a>> {
        std::iter::from_fn(move || self.next())
    }
}

/// Seconds since 1970 of a UTCTime or a GeneralizedTime (RFC 5280 §4.1.2.5).
pub(crate) fn seconds(time: DerElement<'_>) -> Option<i64> {
    let text = std::str::from_utf8(time.contents).ok()?.strip_suffix('Z')?;
    if !text.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let (year, rest) = match (time.tag, text.len()) {
        (UTC_TIME, 12) => {
            let (year, rest) = text.split_at(2);
            let year: i64 = year.parse().ok()?;
            (year + if year < 50 { 2000 } else { 1900 }, rest)
        }
        (TIME, 14) => {
            let (year, rest) = text.split_at(4);
            (year.parse().ok()?, rest)
        }
        _ => return None,
    };
    let part = |at: usize| rest[at..at + 2].parse::<i64>().ok();
    let (month, day, hour, minute, second) = (part(0)?, part(2)?, part(4)?, part(6)?, part(8)?);
    Some(((days(year, month, day) * 24 + hour) * 60 + minute) * 60 + second)
}

/// Days from 1970 to a date. The year begins with March, so that a leap day is its last.
fn days(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    year * 365 + year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400) + (month * 153 + 2) / 5 + day - 719_469
}

/// The date of a moment, and the seconds since its midnight.
fn date(seconds: i64) -> (i64, i64, i64, i64) {
    let day = seconds.div_euclid(86_400);
    // 400 years have 146,097 days.
    let mut year = 1970 + day.div_euclid(366);
    while days(year + 1, 1, 1) <= day {
        year += 1;
    }
    let month = (1..=12).rev().find(|&month| days(year, month, 1) <= day).unwrap_or(1);
    (year, month, day - days(year, month, 1) + 1, seconds.rem_euclid(86_400))
}

/// A day, for people.
pub(crate) fn day(seconds: i64) -> String {
    let (year, month, day, _) = date(seconds);
    format!("{year}-{month:02}-{day:02}")
}

/// Now.
pub(crate) fn unix_seconds() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

/// An element with this tag and contents.
pub(crate) fn element(tag: u8, contents: &[u8]) -> Vec<u8> {
    let mut whole = vec![tag];
    let length = contents.len().to_be_bytes();
    match contents.len() {
        0..=0x7f => whole.push(length[length.len() - 1]),
        _ => {
            let digits: Vec<u8> = length.into_iter().skip_while(|digit| *digit == 0).collect();
            whole.push(0x80 | u8::try_from(digits.len()).expect("a length has at most eight bytes"));
            whole.extend(digits);
        }
    }
    whole.extend_from_slice(contents);
    whole
}

/// An element with these in it.
pub(crate) fn group(tag: u8, parts: &[Vec<u8>]) -> Vec<u8> {
    element(tag, &parts.concat())
}

/// A moment, as certificates write it: with two digits for the year until 2049.
pub(crate) fn time(seconds: i64) -> Vec<u8> {
    let (year, month, day, second) = date(seconds);
    let rest = format!("{month:02}{day:02}{:02}{:02}{:02}Z", second / 3600, second / 60 % 60, second % 60);
    if (1950..2050).contains(&year) {
        element(UTC_TIME, format!("{:02}{rest}", year % 100).as_bytes())
    } else {
        element(TIME, format!("{year:04}{rest}").as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        for length in [0, 1, 127, 128, 255, 256, 70_000] {
            let contents = vec![7; length];
            let written = element(OCTET_STRING, &contents);
            let mut reader = DerReader(&written);
            let read = reader.take(OCTET_STRING).expect("it is whole");
            assert_eq!((read.contents, read.whole.len(), reader.0.len()), (&contents[..], written.len(), 0));
            assert!(DerReader(&written[..written.len() - 1]).next().is_none(), "cut short");
        }
        assert!(DerReader(&[SEQUENCE, 0x80]).next().is_none() && DerReader(&[SEQUENCE, 0x85, 1, 1, 1, 1, 1]).next().is_none());
    }

    #[test]
    fn moments_are_those_of_the_calendar() {
        // As `date -u -d … +%s` says.
        for (seconds_then, text) in [
            (0, "700101000000Z"),
            (951_782_399, "000228235959Z"),
            (951_782_400, "000229000000Z"),
            (1_709_251_199, "240229235959Z"),
            (2_524_607_999, "491231235959Z"),
            (2_524_608_000, "20500101000000Z"),
            (253_402_300_799, "99991231235959Z"),
        ] {
            let written = time(seconds_then);
            let read = DerReader(&written).next().expect("it is whole");
            assert_eq!((std::str::from_utf8(read.contents), seconds(read)), (Ok(text), Some(seconds_then)));
        }
        for wrong in ["", "Z", "2402292359Z", "240229235959", "+40229235959Z"] {
            assert_eq!(seconds(DerElement { tag: UTC_TIME, contents: wrong.as_bytes(), whole: &[] }), None, "{wrong}");
        }
    }
}
