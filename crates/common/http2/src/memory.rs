//! Accounts for the memory that a client pins in its connection: headers, unread data and unwritten
//! frames.

/// Granularity of reservations. A connection below one step never touches the budget, which all
/// threads share.
const STEP_BYTES: usize = 32 << 10;

/// Resizes a connection's reservation in a shared budget, in bytes. Returns false if that would
/// exceed the budget. Shrinking must succeed.
pub type MemoryReservation = Box<dyn FnMut(usize) -> bool + Send>;

#[derive(Default)]
pub(crate) struct MemoryAccount {
    bytes: usize,
    /// `None`: unlimited.
    pub(crate) reservation: Option<MemoryReservation>,
}

impl MemoryAccount {
    /// Returns false, and charges nothing, if the budget is exhausted.
    pub(crate) fn charge(&mut self, bytes: usize) -> bool {
        self.set(self.bytes + bytes)
    }

    pub(crate) fn release(&mut self, bytes: usize) {
        self.set(self.bytes - bytes);
    }

    fn set(&mut self, bytes: usize) -> bool {
        let steps = bytes / STEP_BYTES;
        let fits = steps == self.bytes / STEP_BYTES
            || self.reservation.as_mut().is_none_or(|resize| resize(steps * STEP_BYTES));
        if fits {
            self.bytes = bytes;
        }
        fits
    }
}
