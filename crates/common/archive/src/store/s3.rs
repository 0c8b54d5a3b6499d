//! An archive in an S3 bucket.

use super::clock::ServerClock;
use super::conditional::{self, Conditions, Requests};
use super::failure::{Failure, Kind};
use super::retry::Retries;
use super::variables::Variables;
use super::{LocationError, Store, StoreError, Version, environment};
use archivist::Manifest;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use md5::{Digest, Md5};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{ClientOptions, GetResult, ObjectStore, ObjectStoreExt, PutMode};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;
use tokio::runtime::Runtime;

/// The range that shows whether an object is readable. A HEAD request succeeds even for an object
/// in cold storage.
const FIRST_BYTES: &str = "bytes=0-15";

/// By URL. A member opens its archive again after each error.
static OBSERVATIONS: Mutex<BTreeMap<String, Observations>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Default)]
struct Observations {
    clock: Arc<ServerClock>,
    conditions: Arc<Conditions>,
    reported_warnings: Arc<Mutex<BTreeSet<String>>>,
}

pub(super) struct Bucket {
    builder: AmazonS3Builder,
    client: AmazonS3,
    /// Requests `FIRST_BYTES`. With the library's own option for a range, a server that ignores it
    /// would cause an error.
    range_client: AmazonS3,
    prefix: String,
    url: String,
    /// S3 Express does not support Content-MD5.
    is_express: bool,
    retries: Retries,
    observations: Observations,
    /// Has no thread of its own. Each caller polls its request, and one of the callers drives all
    /// connections.
    runtime: Runtime,
}

pub(super) fn parse_prefix(prefix: &str) -> Result<String, LocationError> {
    let path = Path::parse(prefix).map_err(|_| LocationError::Prefix)?;
    Ok(path.to_string())
}

impl Bucket {
    pub(super) fn open(
        bucket: &str,
        prefix: &str,
        retries: Retries,
        warn: fn(&str),
    ) -> Result<Bucket, StoreError> {
        let url = format!("s3://{bucket}/{prefix}");
        let observations = OBSERVATIONS
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(url.clone())
            .or_default()
            .clone();

        let failed = |error: Box<dyn Error + Send + Sync>| StoreError::Bucket {
            action: "open",
            url: url.clone(),
            error,
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| failed(error.into()))?;
        let mut warnings = Vec::new();
        let builder = Variables::new(std::env::vars_os()).and_then(|variables| {
            environment::configure(bucket, variables, observations.clock.clone(), &mut warnings)
        });
        for warning in warnings {
            if observations
                .reported_warnings
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(warning.clone())
            {
                warn(&warning);
            }
        }

        let builder = builder.map_err(|error| failed(error.into()))?;
        let client = builder.clone().build().map_err(|error| failed(error.into()))?;
        let range_client = client_with_header(&builder, "range", FIRST_BYTES)
            .map_err(|error| failed(error.into()))?;

        let is_express = bucket.ends_with("--x-s3") || bucket.ends_with("--xa-s3");
        Ok(Bucket {
            builder,
            client,
            range_client,
            prefix: prefix.to_owned(),
            url,
            is_express,
            retries,
            observations,
            runtime,
        })
    }

    fn path(&self, name: &str) -> Path {
        Path::parse(format!("{}/{name}", self.prefix))
            .expect("the prefix was validated, and our names are valid")
    }

    fn retry<T>(
        &self,
        action: &'static str,
        attempt: impl FnMut() -> Result<T, Failure>,
    ) -> Result<T, StoreError> {
        self.retries.run(attempt).map_err(|failure| self.error(action, failure))
    }

    fn error(&self, action: &'static str, failure: Failure) -> StoreError {
        StoreError::Bucket { action, url: self.url.clone(), error: failure.into() }
    }

    fn send<T>(
        &self,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, Failure> {
        self.runtime.block_on(request).map_err(Failure::from)
    }

    /// Returns `None` if the object is missing. If `s3:ListBucket` is limited to a prefix, a server
    /// may deny the request for a missing object. A listing then shows whether it exists.
    fn fetch(&self, client: &AmazonS3, name: &str) -> Result<Option<GetResult>, Failure> {
        let path = self.path(name);
        let get = || {
            unless_missing(self.send(client.get(&path)))
                .map_err(|failure| advise_reader(failure, name))
        };
        let denial = match get() {
            Err(failure) if failure.kind == Kind::Denied => failure,
            result => return result,
        };

        match self.list_keys(path.as_ref(), Retries::NONE) {
            Ok(keys) if !keys.contains(&path) => Ok(None),
            // Another member may have created the object after the denial.
            Ok(_) => get(),
            Err(failure) if failure.kind == Kind::Denied => Err(denial.with_advice(
                "without s3:ListBucket for the prefix, it is unknown whether the object exists",
            )),
            Err(failure) => Err(failure),
        }
    }

    /// The retries apply to each page.
    fn list_keys(&self, prefix: &str, retries: Retries) -> Result<Vec<Path>, Failure> {
        let mut options = PaginatedListOptions::default();
        let mut keys = Vec::new();
        loop {
            let page = retries
                .run(|| self.send(self.client.list_paginated(Some(prefix), options.clone())))?;
            keys.extend(page.result.objects.into_iter().map(|object| object.location));

            // A page of a versioned bucket is empty if it covers only delete markers.
            match page.page_token.filter(|token| !token.is_empty()) {
                None => return Ok(keys),
                token if token == options.page_token => {
                    return Err(Failure::permanent("the server repeats a page"));
                }
                token => options.page_token = token,
            }
        }
    }

    /// Object Lock requires a checksum, and more servers accept Content-MD5 than
    /// `x-amz-checksum-*`.
    fn client_for_upload(&self, contents: &[u8]) -> object_store::Result<AmazonS3> {
        if self.is_express || self.builder.get_config_value(&Key::Checksum).is_some() {
            return Ok(self.client.clone());
        }

        client_with_header(
            &self.builder,
            "content-md5",
            &BASE64_STANDARD.encode(&Md5::digest(contents)[..]),
        )
    }
}

impl Store for Bucket {
    fn put(&self, name: &str, contents: Bytes) -> Result<(), StoreError> {
        let write = || self.write(name, &contents, PutMode::Overwrite);
        self.retry("write to", || write().map_err(|failure| advise_writer(failure, name, false)))
            .map(drop)
    }

    fn put_if(
        &self,
        name: &str,
        contents: Bytes,
        expected: Option<&Version>,
    ) -> Result<Option<Version>, StoreError> {
        let write = || self.observations.conditions.put_if(self, name, &contents, expected);
        self.retry("write to", || {
            write().map_err(|failure| advise_writer(failure, name, expected.is_some()))
        })
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        Ok(self.retry("read from", || self.read(name))?.map(|(contents, _)| contents))
    }

    fn check_readable(&self, name: &str) -> Result<(), StoreError> {
        let exists = self.retry("read from", || match self.fetch(&self.range_client, name) {
            // The object is empty.
            Err(failure) if failure.kind == Kind::OutOfRange => Ok(true),
            result => result.map(|object| object.is_some()),
        })?;
        if exists { Ok(()) } else { Err(StoreError::Missing(name.to_owned())) }
    }

    fn get_versioned(&self, name: &str) -> Result<Option<(Bytes, Version)>, StoreError> {
        let Some((contents, etag)) = self.retry("read from", || self.read(name))? else {
            return Ok(None);
        };
        let version = conditional::version(&contents, &etag);
        Ok(Some((contents, version)))
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, StoreError> {
        let keys = self.list_keys(&format!("{}/", self.path(dir)), self.retries);
        let keys = keys.map_err(|failure| self.error("list", failure))?;
        let name_start = if self.prefix.is_empty() { 0 } else { self.prefix.len() + 1 };
        Ok(keys
            .iter()
            .filter_map(|key| key.as_ref().get(name_start..))
            .map(str::to_owned)
            .collect())
    }

    fn delete(&self, name: &str) -> Result<(), StoreError> {
        self.retry("delete from", || {
            unless_missing(self.send(self.client.delete(&self.path(name))))
        })
        .map(drop)
    }

    fn clock_ms(&self) -> Option<RangeInclusive<u64>> {
        self.observations.clock.bounds_ms(Instant::now())
    }
}

impl Requests for Bucket {
    fn read(&self, name: &str) -> Result<Option<(Bytes, String)>, Failure> {
        let Some(object) = self.fetch(&self.client, name)? else { return Ok(None) };
        let etag = object.meta.e_tag.clone().unwrap_or_default();
        Ok(Some((self.send(object.bytes())?, etag)))
    }

    fn write(&self, name: &str, contents: &Bytes, mode: PutMode) -> Result<String, Failure> {
        let client = self.client_for_upload(contents)?;
        let written =
            self.send(client.put_opts(&self.path(name), contents.clone().into(), mode.into()))?;
        Ok(written.e_tag.unwrap_or_default())
    }
}

/// The library signs an extra header only as a default of a client. The new client shares the
/// connections and the credentials.
fn client_with_header(
    builder: &AmazonS3Builder,
    name: &'static str,
    value: &str,
) -> object_store::Result<AmazonS3> {
    let header = (
        HeaderName::from_static(name),
        HeaderValue::try_from(value).expect("our values are printable"),
    );
    builder
        .clone()
        .with_client_options(
            ClientOptions::new().with_default_headers(HeaderMap::from_iter([header])),
        )
        .build()
}

fn advise_reader(failure: Failure, name: &str) -> Failure {
    match failure.kind {
        Kind::Cold => failure.with_advice(&format!(
            "{name} is in cold storage. Copy the archive's objects back to a class that can be \
             read at once, and remove the lifecycle rule or the tiering that moves them"
        )),
        Kind::Denied => failure.with_advice(&format!("reading {name} needs s3:GetObject")),
        _ => failure,
    }
}

/// Names the bucket's setting that prevents a write.
fn advise_writer(failure: Failure, name: &str, is_replacement: bool) -> Failure {
    let manifest = Manifest::NAME;
    match failure.kind {
        Kind::Locked => failure.with_advice(&format!(
            "the bucket's retention lock forbids overwriting, which is not supported, because the \
             backup must replace its {manifest}. Remove the lock, or use a bucket with versioning \
             and Object Lock"
        )),
        Kind::TooManyVersions => failure.with_advice(&format!(
            "{name} has reached the server's limit on versions. Delete its noncurrent versions, \
             and expire them with a lifecycle rule, or raise the limit (object_max_versions in \
             MinIO)"
        )),
        Kind::Denied if is_replacement => failure.with_advice(&format!(
            "the backup must replace its {name}, so the policy must grant s3:PutObject, and must \
             not forbid overwriting"
        )),
        _ => failure,
    }
}

fn unless_missing<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(failure) if failure.kind == Kind::Missing => Ok(None),
        result => result.map(Some),
    }
}
