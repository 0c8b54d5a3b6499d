//! Generates fuzz inputs by mutating examples or random bytes.

use consensus::Rng;

/// Maximum input size, unless the example being mutated is longer.
const BYTES_MAX: usize = 4096;

/// Boundary values for length and count fields.
const BOUNDARY_VALUES: [u32; 9] =
    [0, 1, 0x7f, 0x80, 0xff, 0xffff, 0x7fff_ffff, 0x8000_0000, 0xffff_ffff];

/// Returns a mutated example or, occasionally, random bytes.
pub fn mutated_input(rng: &mut Rng, examples: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = match pick(rng, examples) {
        Some(example) if !rng.one_in(1, 10) => example.clone(),
        _ => random_bytes(rng, 64),
    };
    let len_max = bytes.len().max(BYTES_MAX);
    for _ in 0..=rng.below(5) {
        mutate(rng, &mut bytes, examples);
    }
    bytes.truncate(len_max);
    bytes
}

fn pick<'a, T>(rng: &mut Rng, items: &'a [T]) -> Option<&'a T> {
    let count = items.len() as u64;
    (count > 0).then(|| &items[rng.below(count) as usize])
}

fn random_bytes(rng: &mut Rng, len_max: u64) -> Vec<u8> {
    (0..=rng.below(len_max)).map(|_| rng.next_u64() as u8).collect()
}

/// Returns a random offset in `0..=bytes.len()`.
fn random_offset(rng: &mut Rng, bytes: &[u8]) -> usize {
    rng.below(bytes.len() as u64 + 1) as usize
}

fn mutate(rng: &mut Rng, bytes: &mut Vec<u8>, examples: &[Vec<u8>]) {
    let at = random_offset(rng, bytes);
    let end = at + random_offset(rng, &bytes[at..]).min(64);
    let (end, new) = match rng.below(7) {
        // Delete, duplicate or replace a range.
        0 => (end, Vec::new()),
        1 => (end, bytes[at..end].repeat(2)),
        2 => (end, random_bytes(rng, 16)),
        3 => {
            let other = pick(rng, examples).map_or(&[][..], Vec::as_slice);
            (end, other[random_offset(rng, other)..].to_vec())
        }
        // Overwrite in place, so that the following bytes still parse.
        4 => {
            let number = BOUNDARY_VALUES[rng.below(BOUNDARY_VALUES.len() as u64) as usize];
            let number = if rng.one_in(1, 2) { number.to_be_bytes() } else { number.to_le_bytes() };
            ((at + 4).min(bytes.len()), number.to_vec())
        }
        5 => (end, bytes[at..end].iter().map(|byte| byte ^ (1 << rng.below(8))).collect()),
        _ => (end, bytes[at..end].iter().map(|_| rng.next_u64() as u8).collect()),
    };
    bytes.splice(at..end, new);
}
