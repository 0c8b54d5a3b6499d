//! Lets a test tool copy a running member, to try several continuations from one state.
//!
//! A copy shares each [`CallHandle`](crate::CallHandle) with its original.

use core::ops::{Deref, DerefMut};

/// A value that cannot be copied. A clone of its owner gets the default instead.
#[derive(Default)]
pub(crate) struct NotCloned<T>(T);

impl<T: Default> Clone for NotCloned<T> {
    fn clone(&self) -> Self {
        NotCloned::default()
    }
}

impl<T> Deref for NotCloned<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for NotCloned<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}
