//! The values with which a benchmark fills its keys.

use bytes::Bytes;

/// Values whose sizes are distributed log-uniformly: each doubling of the size has the same number
/// of keys.
#[derive(Clone)]
pub(crate) struct Values {
    size_min: usize,
    longest: Bytes,
}

impl Values {
    pub(crate) fn of_size(size: usize) -> Values {
        Values::between(size, size)
    }

    /// The bounds are inclusive, and may be in either order.
    pub(crate) fn between(one: usize, other: usize) -> Values {
        Values { size_min: one.min(other), longest: vec![b'x'; one.max(other)].into() }
    }

    pub(crate) fn get(&self, number: u64) -> Bytes {
        self.longest.slice(..self.size(number))
    }

    /// The size of the value of key `number`, which is the same in every run.
    pub(crate) fn size(&self, number: u64) -> usize {
        let size_max = self.longest.len();
        if self.size_min == size_max {
            return size_max;
        }

        // Fibonacci hashing spreads consecutive numbers evenly.
        let fraction = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) as f64 / u64::MAX as f64;
        let smallest = self.size_min.max(1) as f64;
        ((smallest * (size_max as f64 / smallest).powf(fraction)) as usize).min(size_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_doubling_of_the_size_has_as_many_keys() {
        let values = Values::between(512, 16_384);
        for exponent in 9..14 {
            let keys =
                (0..1_000).filter(|&number| values.get(number).len().ilog2() == exponent).count();
            assert!((195..=205).contains(&keys), "{keys} keys from 2^{exponent} bytes");
        }
    }
}
