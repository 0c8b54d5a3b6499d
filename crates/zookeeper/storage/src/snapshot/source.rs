//! Reads a snapshot file, decompressing it if necessary.

use super::super::directory::SnapshotCompression;
use flate2::read::MultiGzDecoder;
use std::io::{self, BufReader, Read};
use storage::File;

/// The magic of a snappy-java stream. Two version fields complete the header.
const SNAPPY_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const SNAPPY_HEAD: usize = 16;

/// Maximum snappy block size. Java writes 32 KiB blocks.
const BLOCK_MAX: usize = 64 << 20;

/// Yields the uncompressed bytes of a snapshot.
pub(super) enum DecompressingReader {
    Plain(FileReader),
    Gzip(Box<MultiGzDecoder<BufReader<FileReader>>>),
    Snappy(SnappyDecoder<BufReader<FileReader>>),
}

impl DecompressingReader {
    pub(super) fn new(file: File, packing: SnapshotCompression) -> DecompressingReader {
        let file = FileReader { file, offset: 0 };
        match packing {
            SnapshotCompression::Plain => DecompressingReader::Plain(file),
            SnapshotCompression::Gzip => DecompressingReader::Gzip(Box::new(MultiGzDecoder::new(BufReader::new(file)))),
            SnapshotCompression::Snappy => {
                DecompressingReader::Snappy(SnappyDecoder { inner: BufReader::new(file), begun: false, block: Vec::new(), at: 0 })
            }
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
pub(super) fn nonsense(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput | io::ErrorKind::UnexpectedEof)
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

/// Decodes snappy-java's SnappyOutputStream format: a header, then blocks prefixed with their compressed length (i32,
/// big-endian). Concatenated streams have further headers between blocks.
pub(super) struct SnappyDecoder<R> {
    inner: R,
    begun: bool,
    block: Vec<u8>,
    at: usize,
}

impl<R: Read> SnappyDecoder<R> {
    /// Decompresses the next block. Returns `false` at EOF.
    fn next(&mut self) -> io::Result<bool> {
        let wrong = |what: &str| io::Error::new(io::ErrorKind::InvalidData, what.to_owned());
        let mut head = [0; SNAPPY_HEAD];
        loop {
            let mut length = [0; 4];
            if !fill_or_end(&mut self.inner, &mut length)? {
                return if self.begun { Ok(false) } else { Err(wrong("empty snappy stream")) };
            }
            if length == SNAPPY_MAGIC[..4] {
                head[..4].copy_from_slice(&length);
                self.inner.read_exact(&mut head[4..])?;
                if head[..8] != SNAPPY_MAGIC {
                    return Err(wrong("invalid snappy stream header"));
                }
                self.begun = true;
                continue;
            }
            let length = u32::from_be_bytes(length) as usize;
            if !self.begun || length > BLOCK_MAX {
                return Err(wrong("invalid snappy block"));
            }
            let mut packed = Vec::new();
            let read = (&mut self.inner).take(length as u64).read_to_end(&mut packed)?;
            if read < length || snap::raw::decompress_len(&packed).map_err(|error| wrong(&error.to_string()))? > BLOCK_MAX {
                return Err(wrong("truncated or oversized snappy block"));
            }
            self.block = snap::raw::Decoder::new().decompress_vec(&packed).map_err(|error| wrong(&error.to_string()))?;
            self.at = 0;
            if !self.block.is_empty() {
                return Ok(true);
            }
        }
    }
}

impl<R: Read> Read for SnappyDecoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.at == self.block.len() && !self.next()? {
            return Ok(0);
        }
        let count = buffer.len().min(self.block.len() - self.at);
        buffer[..count].copy_from_slice(&self.block[self.at..self.at + count]);
        self.at += count;
        Ok(count)
    }
}

/// Fills `buffer`. Returns `false` on EOF before the first byte.
fn fill_or_end(inner: &mut impl Read, buffer: &mut [u8]) -> io::Result<bool> {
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
