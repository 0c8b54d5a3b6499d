//! Reads a snapshot file, decompressing it if necessary.

use super::super::directory::SnapshotCompression;
use flate2::read::MultiGzDecoder;
use std::io::{self, BufReader, Read};
use storage::File;

/// The magic of a snappy-java stream. Two version fields complete the header.
const SNAPPY_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const SNAPPY_HEADER_BYTES: usize = 16;

/// Maximum snappy block size. Java writes 32 KiB blocks.
const BLOCK_MAX: usize = 64 << 20;
/// Maximum compression ratio of snappy: its densest element yields 64 bytes from 3.
const SNAPPY_RATIO_MAX: usize = 22;

/// Yields the uncompressed bytes of a snapshot.
pub(super) enum DecompressingReader {
    Plain(FileReader),
    Gzip(Box<MultiGzDecoder<BufReader<FileReader>>>),
    Snappy(SnappyDecoder<BufReader<FileReader>>),
}

impl DecompressingReader {
    pub(super) fn new(file: File, compression: SnapshotCompression) -> DecompressingReader {
        let file = FileReader { file, offset: 0 };
        match compression {
            SnapshotCompression::Plain => DecompressingReader::Plain(file),
            SnapshotCompression::Gzip => {
                DecompressingReader::Gzip(Box::new(MultiGzDecoder::new(BufReader::new(file))))
            }
            SnapshotCompression::Snappy => DecompressingReader::Snappy(SnappyDecoder {
                inner: BufReader::new(file),
                seen_header: false,
                block: Vec::new(),
                position: 0,
            }),
        }
    }

    /// Reads until `buffer` is full or EOF, and returns the byte count.
    pub(super) fn fill(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut done = 0;
        while done < buffer.len() {
            let part = &mut buffer[done..];
            let count = match self {
                DecompressingReader::Plain(file) => file.read(part),
                DecompressingReader::Gzip(gzip) => gzip.read(part),
                DecompressingReader::Snappy(snappy) => snappy.read(part),
            };
            match count {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }
}

/// Whether `error` indicates malformed data rather than a disk failure.
pub(super) fn is_corruption(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput | io::ErrorKind::UnexpectedEof
    )
}

/// Reads a file sequentially.
pub(super) struct FileReader {
    file: File,
    offset: u64,
}

impl Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(self.offset, buffer)?;
        self.offset += count as u64;
        Ok(count)
    }
}

/// Decodes snappy-java's SnappyOutputStream format: a header, then blocks prefixed with their
/// compressed length (i32, big-endian). Concatenated streams have further headers between blocks.
pub(super) struct SnappyDecoder<R> {
    inner: R,
    seen_header: bool,
    block: Vec<u8>,
    position: usize,
}

impl<R: Read> SnappyDecoder<R> {
    /// Decompresses the next block. Returns `false` at EOF.
    fn next_block(&mut self) -> io::Result<bool> {
        let invalid =
            |message: &str| io::Error::new(io::ErrorKind::InvalidData, message.to_owned());
        let mut header = [0; SNAPPY_HEADER_BYTES];
        loop {
            let mut length = [0; 4];
            if !read_exact_or_eof(&mut self.inner, &mut length)? {
                return if self.seen_header {
                    Ok(false)
                } else {
                    Err(invalid("empty snappy stream"))
                };
            }

            // Streams may be concatenated, so a header can take the place of any block.
            if length == SNAPPY_MAGIC[..4] {
                header[..4].copy_from_slice(&length);
                self.inner.read_exact(&mut header[4..])?;
                if header[..8] != SNAPPY_MAGIC {
                    return Err(invalid("invalid snappy stream header"));
                }
                self.seen_header = true;
                continue;
            }

            // Both sizes come from the file, so each is checked before it causes an allocation.
            let length = u32::from_be_bytes(length) as usize;
            if !self.seen_header || length > BLOCK_MAX {
                return Err(invalid("invalid snappy block"));
            }
            let mut compressed = Vec::new();
            let read = (&mut self.inner).take(length as u64).read_to_end(&mut compressed)?;
            if read < length
                || snap::raw::decompress_len(&compressed)
                    .map_err(|error| invalid(&error.to_string()))?
                    > BLOCK_MAX.min(length * SNAPPY_RATIO_MAX)
            {
                return Err(invalid("truncated or oversized snappy block"));
            }

            self.block = snap::raw::Decoder::new()
                .decompress_vec(&compressed)
                .map_err(|error| invalid(&error.to_string()))?;
            self.position = 0;
            if !self.block.is_empty() {
                return Ok(true);
            }
        }
    }
}

impl<R: Read> Read for SnappyDecoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position == self.block.len() && !self.next_block()? {
            return Ok(0);
        }
        let count = buffer.len().min(self.block.len() - self.position);
        buffer[..count].copy_from_slice(&self.block[self.position..self.position + count]);
        self.position += count;
        Ok(count)
    }
}

/// Fills `buffer`. Returns `false` on EOF before the first byte.
fn read_exact_or_eof(inner: &mut impl Read, buffer: &mut [u8]) -> io::Result<bool> {
    let mut done = 0;
    while done < buffer.len() {
        match inner.read(&mut buffer[done..])? {
            0 if done == 0 => return Ok(false),
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => done += count,
        }
    }
    Ok(true)
}
