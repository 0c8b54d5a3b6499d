//! The byte layout of pages.

/// The length of a page's header, and of each element behind it.
pub(crate) const HEADER: usize = 16;
pub(crate) const ELEMENT: usize = 16;

/// The flag of a row that is a bucket.
pub(crate) const BUCKET: u32 = 1;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Branch,
    Leaf,
    Meta,
    Freelist,
}

impl Kind {
    fn flag(self) -> u16 {
        match self {
            Kind::Branch => 0x01,
            Kind::Leaf => 0x02,
            Kind::Meta => 0x04,
            Kind::Freelist => 0x10,
        }
    }

    pub(crate) fn header(self, id: u64, count: u16, overflow: u32) -> [u8; HEADER] {
        let mut header = [0; HEADER];
        header[..8].copy_from_slice(&id.to_le_bytes());
        header[8..10].copy_from_slice(&self.flag().to_le_bytes());
        header[10..12].copy_from_slice(&count.to_le_bytes());
        header[12..].copy_from_slice(&overflow.to_le_bytes());
        header
    }
}

/// The header of a page.
pub(crate) struct Header {
    pub(crate) id: u64,
    pub(crate) kind: Option<Kind>,
    pub(crate) count: usize,
    pub(crate) overflow: u32,
}

impl Header {
    pub(crate) fn decode(bytes: &[u8]) -> Header {
        let flags = u16::from_le_bytes([bytes[8], bytes[9]]);
        Header {
            id: u64_at(bytes, 0),
            kind: [Kind::Branch, Kind::Leaf, Kind::Meta, Kind::Freelist].into_iter().find(|kind| kind.flag() == flags),
            count: usize::from(u16::from_le_bytes([bytes[10], bytes[11]])),
            overflow: u32_at(bytes, 12),
        }
    }
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}
