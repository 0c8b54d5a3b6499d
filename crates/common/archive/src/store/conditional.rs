//! Conditional writes, also on S3 servers that do not implement them.
//!
//! The first update tests the server. It reads and compares the object, and then writes the new
//! contents with a false condition, and with the true one. If the server ignores the false
//! condition, the result is that of the emulation: read, compare, write. The test needs no object
//! of its own, which Object Lock would retain.
//!
//! A version is the digest of the contents, a space, and the ETag, which may be empty.

use super::failure::{Failure, Kind};
use super::{Version, digest};
use bytes::Bytes;
use object_store::{PutMode, UpdateVersion};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

const FALSE_ETAG: &str = "\"00000000000000000000000000000000\"";

/// Single requests, which return the object's ETag. They are not retried, because a later write
/// needs a new comparison.
pub(super) trait Requests {
    fn read(&self, name: &str) -> Result<Option<(Bytes, String)>, Failure>;

    fn write(&self, name: &str, contents: &Bytes, mode: PutMode) -> Result<String, Failure>;
}

/// A server's support for conditional writes, as far as it is known.
#[derive(Default)]
pub(super) struct Conditions {
    is_verified: AtomicBool,
    /// The reason for the emulation.
    defect: OnceLock<&'static str>,
}

enum Outcome {
    Written(String),
    Conflict,
    /// Nothing was written, because of this defect.
    Unusable(&'static str),
}

pub(super) fn version(contents: &[u8], etag: &str) -> Version {
    Version(format!("{} {etag}", digest(contents)))
}

impl Conditions {
    pub(super) fn put_if(
        &self,
        server: &impl Requests,
        name: &str,
        contents: &Bytes,
        expected: Option<&Version>,
    ) -> Result<Option<Version>, Failure> {
        let expected =
            expected.map(|version| version.0.split_once(' ').unwrap_or((version.0.as_str(), "")));
        let is_native = self.is_verified.load(Ordering::Relaxed) && self.defect.get().is_none();
        if let Some((_, etag)) = expected.filter(|(_, etag)| is_native && !etag.is_empty()) {
            match outcome(server.write(name, contents, if_match(etag)))? {
                Outcome::Written(etag) => return Ok(Some(version(contents, &etag))),
                Outcome::Conflict => return Ok(None),
                Outcome::Unusable(_) => {}
            }
        }

        // A creation always reads first, because the test does not cover If-None-Match.
        let current = server.read(name)?;
        if current.as_ref().map(|(bytes, _)| digest(bytes)).as_deref()
            != expected.map(|(digest, _)| digest)
        {
            return Ok(None);
        }

        let etag = match self.write_and_test(server, name, contents, current.as_ref())? {
            Outcome::Written(etag) => etag,
            Outcome::Conflict => return Ok(None),
            Outcome::Unusable(defect) => {
                // Only the success of this write shows that the condition was the cause.
                let etag = server.write(name, contents, PutMode::Overwrite)?;
                self.record(defect);
                etag
            }
        };
        if etag.is_empty() {
            self.record("sends no ETag");
        }
        Ok(Some(version(contents, &etag)))
    }

    fn write_and_test(
        &self,
        server: &impl Requests,
        name: &str,
        contents: &Bytes,
        current: Option<&(Bytes, String)>,
    ) -> Result<Outcome, Failure> {
        if let Some(&defect) = self.defect.get() {
            return Ok(Outcome::Unusable(defect));
        }

        let mode = match current {
            None => PutMode::Create,
            Some((_, etag)) if etag.is_empty() => return Ok(Outcome::Unusable("sends no ETag")),
            Some((_, etag)) => match server.write(name, contents, if_match(FALSE_ETAG)) {
                Err(failure) if failure.kind == Kind::PreconditionFailed => if_match(etag),
                result => return outcome(result.inspect(|_| self.record("ignores If-Match"))),
            },
        };

        let result = server.write(name, contents, mode);
        let is_rejected =
            result.as_ref().is_err_and(|failure| failure.kind == Kind::PreconditionFailed);
        if is_rejected && server.read(name)?.as_ref() == current {
            return Ok(Outcome::Unusable("rejects a condition that holds"));
        }
        self.is_verified.fetch_or(result.is_ok() && current.is_some(), Ordering::Relaxed);
        outcome(result)
    }

    fn record(&self, defect: &'static str) {
        if self.defect.set(defect).is_ok() {
            tracing::warn!(
                "the backup's S3 server {defect}; conditional writes are emulated with a read \
                 before each write"
            );
        }
    }
}

fn if_match(etag: &str) -> PutMode {
    PutMode::Update(UpdateVersion { e_tag: Some(etag.to_owned()), version: None })
}

fn outcome(result: Result<String, Failure>) -> Result<Outcome, Failure> {
    result.map(Outcome::Written).or_else(|failure| match failure.kind {
        Kind::PreconditionFailed | Kind::ConcurrentWrite | Kind::Missing => Ok(Outcome::Conflict),
        Kind::Unsupported => Ok(Outcome::Unusable("does not support conditions")),
        _ => Err(failure),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::{Cell, RefCell};

    const OTHER: &str = "another writer's contents";

    #[derive(Clone, Copy, PartialEq, Debug, Default)]
    enum Behavior {
        #[default]
        Correct,
        Ignores,
        Fails(Kind),
        NoEtag,
    }

    #[derive(Default)]
    struct Mock {
        behavior: Behavior,
        object: RefCell<Option<Bytes>>,
        requests: Cell<u32>,
        /// Whether another writer replaces the object after the next read.
        has_race: Cell<bool>,
        conditions: Conditions,
    }

    impl Mock {
        fn put_if(&self, contents: &'static str, expected: Option<&Version>) -> Option<Version> {
            self.requests.set(0);
            self.conditions.put_if(self, "manifest", &Bytes::from(contents), expected).unwrap()
        }

        fn etag(&self) -> Option<String> {
            self.object.borrow().as_ref().map(|bytes| {
                if self.behavior == Behavior::NoEtag { String::new() } else { digest(bytes) }
            })
        }
    }

    impl Requests for Mock {
        fn read(&self, _: &str) -> Result<Option<(Bytes, String)>, Failure> {
            self.requests.set(self.requests.get() + 1);
            let found = self.object.borrow().clone().zip(self.etag());
            if self.has_race.take() {
                self.object.replace(Some(OTHER.into()));
            }
            Ok(found)
        }

        fn write(&self, _: &str, contents: &Bytes, mode: PutMode) -> Result<String, Failure> {
            self.requests.set(self.requests.get() + 1);
            let rejection = match (mode, self.behavior) {
                (PutMode::Overwrite, _) | (_, Behavior::Ignores) => None,
                (PutMode::Create, _) => self.etag().map(|_| Kind::PreconditionFailed),
                (_, Behavior::Fails(kind)) => Some(kind),
                (PutMode::Update(version), _) => {
                    (version.e_tag != self.etag()).then_some(Kind::PreconditionFailed)
                }
            };
            if let Some(kind) = rejection {
                return Err(Failure { kind, message: String::new() });
            }
            self.object.replace(Some(contents.clone()));
            Ok(self.etag().unwrap())
        }
    }

    #[test]
    fn another_writer_is_noticed_on_every_kind_of_server() {
        for (behavior, requests) in [
            (Behavior::Correct, 1),
            (Behavior::Ignores, 2),
            (Behavior::Fails(Kind::Unsupported), 2),
            (Behavior::Fails(Kind::PreconditionFailed), 2),
            (Behavior::NoEtag, 2),
        ] {
            let mock = Mock { behavior, ..Mock::default() };
            let first = mock.put_if("1", None).unwrap();
            assert_eq!(mock.put_if("stale", Some(&version(b"0", "tag"))), None, "{behavior:?}");
            let second = mock.put_if("2", Some(&first)).unwrap();
            let third = mock.put_if("3", Some(&second)).unwrap();
            assert_eq!(mock.requests.get(), requests, "{behavior:?}");

            mock.object.replace(Some(OTHER.into()));
            assert_eq!(mock.put_if("4", Some(&third)), None, "{behavior:?}");
            assert_eq!(mock.put_if("4", None), None, "{behavior:?}");
            assert_eq!(mock.object.take().unwrap(), OTHER);
            assert_eq!(mock.put_if("4", Some(&third)), None, "{behavior:?}");
        }
    }

    #[test]
    fn race_during_the_test_is_a_conflict_and_not_a_defect() {
        let mock = Mock::default();
        let first = mock.put_if("1", None).unwrap();
        mock.has_race.set(true);
        assert_eq!(mock.put_if("2", Some(&first)), None);
        assert_eq!(mock.object.take().unwrap(), OTHER);
        assert_eq!(mock.conditions.defect.get(), None);
    }
}
