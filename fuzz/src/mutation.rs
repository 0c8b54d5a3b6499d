//! Generates fuzz inputs by mutating examples or random bytes.

use consensus::Chance;

/// Maximum input size, unless the example being mutated is longer.
const BYTES_MAX: usize = 4096;

/// Boundary values for length and count fields.
const NUMBERS: [u32; 9] = [0, 1, 0x7f, 0x80, 0xff, 0xffff, 0x7fff_ffff, 0x8000_0000, 0xffff_ffff];

/// Returns a mutated example or, occasionally, random bytes.
pub fn damaged(chance: &mut Chance, examples: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = match pick(chance, examples) {
        Some(example) if !chance.one_in(1, 10) => example.clone(),
        _ => noise(chance, 64),
    };
    let longest = bytes.len().max(BYTES_MAX);
    for _ in 0..=chance.below(5) {
        damage(chance, &mut bytes, examples);
    }
    bytes.truncate(longest);
    bytes
}

fn pick<'a, T>(chance: &mut Chance, from: &'a [T]) -> Option<&'a T> {
    let count = from.len() as u64;
    (count > 0).then(|| &from[chance.below(count) as usize])
}

fn noise(chance: &mut Chance, longest: u64) -> Vec<u8> {
    (0..=chance.below(longest)).map(|_| chance.draw() as u8).collect()
}

/// Returns a random offset in `0..=bytes.len()`.
fn place(chance: &mut Chance, bytes: &[u8]) -> usize {
    chance.below(bytes.len() as u64 + 1) as usize
}

fn damage(chance: &mut Chance, bytes: &mut Vec<u8>, examples: &[Vec<u8>]) {
    let at = place(chance, bytes);
    let end = at + place(chance, &bytes[at..]).min(64);
    let (end, new) = match chance.below(7) {
        // Delete, duplicate or replace a range.
        0 => (end, Vec::new()),
        1 => (end, bytes[at..end].repeat(2)),
        2 => (end, noise(chance, 16)),
        3 => {
            let other = pick(chance, examples).map_or(&[][..], Vec::as_slice);
            (end, other[place(chance, other)..].to_vec())
        }
        // Overwrite in place, so that the following bytes still parse.
        4 => {
            let number = NUMBERS[chance.below(NUMBERS.len() as u64) as usize];
            let number = if chance.one_in(1, 2) { number.to_be_bytes() } else { number.to_le_bytes() };
            ((at + 4).min(bytes.len()), number.to_vec())
        }
        5 => (end, bytes[at..end].iter().map(|byte| byte ^ (1 << chance.below(8))).collect()),
        _ => (end, bytes[at..end].iter().map(|_| chance.draw() as u8).collect()),
    };
    bytes.splice(at..end, new);
}
