//! Four-letter words: commands that a client sends instead of its first frame, to get a text
//! response.

/// Requests the facts for `quorate zk status` as JSON. Other servers ignore the bytes after the
/// word, and respond to `srvr`.
pub const FACTS_REQUEST: &[u8] = b"srvr facts\n";

/// A known four-letter word (Java: `FourLetterCommands`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[expect(missing_docs, reason = "names mirror ZooKeeper's")]
pub enum FourLetterWord {
    Conf,
    Cons,
    Crst,
    Dirs,
    Dump,
    Envi,
    /// gtmk: gets the trace mask.
    GetTraceMask,
    Hash,
    Isro,
    Mntr,
    Ruok,
    /// stmk: sets the trace mask to the 8 bytes that follow.
    SetTraceMask,
    Srst,
    Srvr,
    Stat,
    Wchc,
    Wchp,
    Wchs,
    /// Not a word, but the bytes that telnet sends when the user closes it. There is no reply.
    TelnetClose,
}

impl FourLetterWord {
    /// All words, sorted by name.
    pub const ALL: [FourLetterWord; 19] = [
        FourLetterWord::Conf,
        FourLetterWord::Cons,
        FourLetterWord::Crst,
        FourLetterWord::Dirs,
        FourLetterWord::Dump,
        FourLetterWord::Envi,
        FourLetterWord::GetTraceMask,
        FourLetterWord::Hash,
        FourLetterWord::Isro,
        FourLetterWord::Mntr,
        FourLetterWord::Ruok,
        FourLetterWord::SetTraceMask,
        FourLetterWord::Srst,
        FourLetterWord::Srvr,
        FourLetterWord::Stat,
        FourLetterWord::Wchc,
        FourLetterWord::Wchp,
        FourLetterWord::Wchs,
        FourLetterWord::TelnetClose,
    ];

    /// Parses the first four bytes of a connection. `None` means that they are a frame length; no
    /// word is a valid length.
    pub fn from_bytes(first: [u8; 4]) -> Option<FourLetterWord> {
        FourLetterWord::ALL.into_iter().find(|word| word.bytes() == first)
    }

    /// Looks up a word by the name used in whitelists.
    pub fn from_name(name: &str) -> Option<FourLetterWord> {
        FourLetterWord::ALL.into_iter().find(|word| word.name() == name)
    }

    /// The command name.
    pub fn name(self) -> &'static str {
        match self {
            FourLetterWord::Conf => "conf",
            FourLetterWord::Cons => "cons",
            FourLetterWord::Crst => "crst",
            FourLetterWord::Dirs => "dirs",
            FourLetterWord::Dump => "dump",
            FourLetterWord::Envi => "envi",
            FourLetterWord::GetTraceMask => "gtmk",
            FourLetterWord::Hash => "hash",
            FourLetterWord::Isro => "isro",
            FourLetterWord::Mntr => "mntr",
            FourLetterWord::Ruok => "ruok",
            FourLetterWord::SetTraceMask => "stmk",
            FourLetterWord::Srst => "srst",
            FourLetterWord::Srvr => "srvr",
            FourLetterWord::Stat => "stat",
            FourLetterWord::Wchc => "wchc",
            FourLetterWord::Wchp => "wchp",
            FourLetterWord::Wchs => "wchs",
            FourLetterWord::TelnetClose => "telnet close",
        }
    }

    /// The wire encoding.
    pub fn bytes(self) -> [u8; 4] {
        match self {
            FourLetterWord::TelnetClose => [0xff, 0xf4, 0xff, 0xfd],
            word => *word.name().as_bytes().first_chunk().expect("name has four letters"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_round_trip_by_bytes_and_name() {
        for word in FourLetterWord::ALL {
            assert_eq!(FourLetterWord::from_bytes(word.bytes()), Some(word));
            assert_eq!(FourLetterWord::from_name(word.name()), Some(word));
        }
    }

    #[test]
    fn frame_length_is_not_a_word() {
        for length in [0, 44, 0xf_ffff, 64 << 20] {
            assert_eq!(FourLetterWord::from_bytes(i32::to_be_bytes(length)), None);
        }
        assert_eq!(FourLetterWord::from_bytes(*b"ruok"), Some(FourLetterWord::Ruok));
    }
}
