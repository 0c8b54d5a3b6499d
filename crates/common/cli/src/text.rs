//! Reads UTF-8 and UTF-16 text files, and prints text without passing control sequences to a
//! terminal.

use encoding_rs::Encoding;
use std::io::{ErrorKind, IsTerminal, Write as _};
use std::path::Path;
use std::{fmt, io};
use storage::whole_file;

/// Maximum number of settings in a configuration file. Each unknown one is compared with all known
/// names.
pub const SETTINGS_MAX: usize = 2000;

/// Reads a text file, and converts it with [`utf8`]. Rejects UTF-16 without a byte order mark,
/// which parsers would misread.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    decode(&whole_file::read(path)?)
}

/// Like [`read`], with the limit of [`whole_file::read_large`].
pub fn read_large(path: &Path) -> io::Result<Vec<u8>> {
    decode(&whole_file::read_large(path)?)
}

/// The reason for rejecting a file that exceeds [`SETTINGS_MAX`].
pub fn too_many_settings() -> String {
    format!("more than {SETTINGS_MAX} settings; check that the path names the right file")
}

fn decode(bytes: &[u8]) -> io::Result<Vec<u8>> {
    if matches!(bytes, [1..=u8::MAX, 0, ..] | [0, 1..=u8::MAX, ..]) {
        let reason =
            "the file has NUL bytes, like UTF-16 without a byte order mark; save it as UTF-8";
        return Err(io::Error::new(ErrorKind::InvalidData, reason));
    }
    Ok(utf8(bytes))
}

/// Prints text to stdout. A closed pipe is not an error.
pub fn print(text: fmt::Arguments<'_>) {
    match write_stdout(text.to_string().as_bytes()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            eprintln!("cannot write to stdout: {error}")
        }
        _ => {}
    }
}

/// Writes and flushes. A terminal gets control characters escaped; pipes and files get the exact
/// bytes.
pub fn write_stdout(bytes: &[u8]) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    if stdout.is_terminal() {
        stdout.write_all(printable(bytes).as_bytes())?;
    } else {
        stdout.write_all(bytes)?;
    }
    stdout.flush()
}

/// Prints a line to stderr, with control characters escaped. A closed pipe is not an error.
pub fn print_error(text: fmt::Arguments<'_>) {
    // A server's final error must follow its log lines.
    crate::logging::flush();
    let _ = io::stderr().write_all(printable(format!("{text}\n").as_bytes()).as_bytes());
}

/// Escapes invalid UTF-8, and control characters other than newline and tab.
pub fn printable(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text += &storage::escape_controls(chunk.valid(), &['\n', '\t']);
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Quotes one argument of a command that is printed for copying into a shell.
pub fn shell_word(word: impl fmt::Display) -> String {
    let word = word.to_string().replace('\0', "");
    // The library would also quote the `=` and `,` of every member list.
    if !word.is_empty()
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./:=,@+".contains(&byte))
    {
        return word;
    }
    shlex::try_quote(&word).expect("only NUL cannot be quoted").into_owned()
}

/// Converts text with a byte order mark to UTF-8 without one. Other bytes are unchanged, because
/// their encoding depends on the format: Java reads zoo.cfg as ISO 8859-1.
pub fn utf8(bytes: &[u8]) -> Vec<u8> {
    match Encoding::for_bom(bytes) {
        Some((encoding, _)) => encoding.decode_with_bom_removal(bytes).0.into_owned().into_bytes(),
        None => bytes.to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_encodings_decode_to_same_text() {
        let text = "# für m1\r\nname=m1\r\n";
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let encodings = [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            [b"\xff\xfe", &little[..]].concat(),
            [b"\xfe\xff", &big[..]].concat(),
        ];
        for bytes in encodings {
            assert_eq!(utf8(&bytes), text.as_bytes(), "{bytes:?}");
        }
        assert_eq!((utf8(b""), utf8(b"1")), (vec![], b"1".to_vec()));
        assert_eq!(utf8(b"f\xfcr"), b"f\xfcr");
    }

    #[test]
    fn utf16_without_byte_order_mark_is_rejected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [b"a\0=\0", b"\0a\0="] {
            std::fs::write(&file, bytes).unwrap();
            assert!(
                read(file.path())
                    .unwrap_err()
                    .to_string()
                    .contains("UTF-16 without a byte order mark")
            );
        }
    }

    #[test]
    fn escapes_controls_except_newline_and_tab() {
        assert_eq!(
            printable(b"\xc3\xa9\t\n\x1b]0;x\x07\r\xc2\x9b\x9b"),
            "é\t\n\\u001b]0;x\\u0007\\r\\u009b\\x9b"
        );
    }

    #[test]
    fn shell_reads_a_quoted_word_unchanged() {
        for word in
            ["m1=http://a:1,m2=http://[::1]:2", "", "a b", "$(echo x)`echo y`;'\"\\*", "~", "é\n#"]
        {
            let output = std::process::Command::new("sh")
                .arg("-c")
                .arg(format!("printf '<%s>' {}", shell_word(word)))
                .output();
            assert_eq!(String::from_utf8(output.unwrap().stdout).unwrap(), format!("<{word}>"));
        }
    }
}
