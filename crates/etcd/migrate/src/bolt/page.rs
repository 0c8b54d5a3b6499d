//! The byte layout of pages.

/// Size of a page header, which is followed by the element array.
pub(super) const HEADER_BYTES: usize = 16;
pub(super) const ELEMENT_BYTES: usize = 16;

/// Flag of a leaf element whose value is a bucket.
pub(super) const BUCKET_FLAG: u32 = 1;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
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

    pub(super) fn header(self, id: u64, count: u16, overflow: u32) -> [u8; HEADER_BYTES] {
        let mut header = [0; HEADER_BYTES];
        header[..8].copy_from_slice(&id.to_le_bytes());
        header[8..10].copy_from_slice(&self.flag().to_le_bytes());
        header[10..12].copy_from_slice(&count.to_le_bytes());
        header[12..].copy_from_slice(&overflow.to_le_bytes());
        header
    }
}

pub(super) struct Header {
    pub(super) id: u64,
    pub(super) kind: Option<Kind>,
    pub(super) count: usize,
    pub(super) overflow: u32,
}

impl Header {
    pub(super) fn decode(bytes: &[u8]) -> Header {
        let flags = u16::from_le_bytes([bytes[8], bytes[9]]);
        Header {
            id: u64_at(bytes, 0),
            kind: [Kind::Branch, Kind::Leaf, Kind::Meta, Kind::Freelist]
                .into_iter()
                .find(|kind| kind.flag() == flags),
            count: usize::from(u16::from_le_bytes([bytes[10], bytes[11]])),
            overflow: u32_at(bytes, 12),
        }
    }
}

pub(super) fn u32_at(bytes: &[u8], offset: usize) -> u32 {
    u32::from_le_bytes(bytes[offset..offset + 4].try_into().expect("four bytes"))
}

pub(super) fn u64_at(bytes: &[u8], offset: usize) -> u64 {
    u64::from_le_bytes(bytes[offset..offset + 8].try_into().expect("eight bytes"))
}
