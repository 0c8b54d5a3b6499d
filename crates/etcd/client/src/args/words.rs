//! Splits the input lines of `txn` and `watch --interactive` into arguments, with Go's string
//! literals.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

/// Splits at whitespace. A quote is special only at the start of a word, so `{"a":1}` is preserved.
pub(crate) fn split(line: &[u8]) -> Result<Vec<OsString>, &'static str> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii_start();
    while let Some(first) = rest.first() {
        let (word, remainder) = match first {
            b'"' | b'\'' => quoted(rest).ok_or("unterminated quote or invalid escape sequence")?,
            _ => {
                let (word, remainder) = rest
                    .split_at(rest.iter().position(u8::is_ascii_whitespace).unwrap_or(rest.len()));
                (word.to_vec(), remainder)
            }
        };
        words.push(OsString::from_vec(word));
        rest = remainder.trim_ascii_start();
    }
    Ok(words)
}

/// Parses a leading quoted string, and returns it with the remaining text. Escapes apply only
/// within double quotes.
pub(crate) fn quoted(text: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let (&quote, mut rest) = text.split_first().filter(|(quote, _)| b"\"'`".contains(quote))?;
    let mut inner = Vec::new();
    loop {
        match *rest.split_off_first()? {
            byte if byte == quote => return Some((inner, rest)),
            b'\\' if quote == b'"' => unescape(&mut rest, &mut inner)?,
            byte => inner.push(byte),
        }
    }
}

/// Consumes the escape sequence that follows a backslash.
fn unescape(rest: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    let kind = *rest.split_off_first()?;
    let mut number = |digits: usize, radix: u32| {
        rest.split_off(..digits)?
            .iter()
            .try_fold(0, |number, &digit| Some(number * radix + char::from(digit).to_digit(radix)?))
    };
    match kind {
        b'x' => out.push(number(2, 16)? as u8),
        b'0'..=b'3' => out.push((kind - b'0') * 64 + number(2, 8)? as u8),
        b'u' => out.extend(char::from_u32(number(4, 16)?)?.to_string().bytes()),
        b'U' => out.extend(char::from_u32(number(8, 16)?)?.to_string().bytes()),
        _ => out.push(
            b"\x07\x08\x0c\n\r\t\x0b\\\""
                [b"abfnrtv\\\"".iter().position(|&letter| letter == kind)?],
        ),
    }
    Some(())
}

pub(crate) fn split_once(text: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    text.iter().position(|&byte| byte == separator).map(|at| (&text[..at], &text[at + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_keep_their_bytes() {
        let words = split(br#" {"a":'b'} 'c \n' "\xff\101\u00e9\r\"" "" "#).expect("valid quoting");
        let expected: [&[u8]; 4] = [br#"{"a":'b'}"#, br"c \n", b"\xffA\xc3\xa9\r\"", b""];
        assert_eq!(words.into_iter().map(OsString::into_vec).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn invalid_literals_are_rejected() {
        for line in [r#""a"#, "'a", r#""\q""#, r#""\x1""#, r#""\400""#, r#""\Uffffffff""#, r#""\"#]
        {
            assert!(split(line.as_bytes()).is_err(), "{line}");
        }
    }
}
