//! An archive in an S3 bucket.

use super::clock::ServerClock;
use super::conditional::{self, Conditions, Requests};
use super::failure::{Failure, Kind};
use super::retry::Retries;
use super::{Store, Version, environment};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use md5::{Digest, Md5};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStore, ObjectStoreExt, PutMode};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;
use tokio::runtime::Runtime;

/// By URL. A member opens its archive again after each error.
static OBSERVATIONS: Mutex<BTreeMap<String, Observations>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Default)]
struct Observations {
    clock: Arc<ServerClock>,
    conditions: Arc<Conditions>,
}

pub(super) struct Bucket {
    builder: AmazonS3Builder,
    client: AmazonS3,
    prefix: String,
    url: String,
    /// S3 Express does not support Content-MD5.
    is_express: bool,
    retries: Retries,
    observations: Observations,
    /// Has no thread of its own. Each caller polls its request, and one of the callers drives all connections.
    runtime: Runtime,
}

pub(super) fn parse_prefix(prefix: &str) -> crate::Result<String> {
    let path =
        Path::parse(prefix).map_err(|_| "the prefix must not contain control characters, or an empty, `.` or `..` part")?;
    Ok(path.to_string())
}

impl Bucket {
    pub(super) fn open(bucket: &str, prefix: &str, retries: Retries) -> crate::Result<Bucket> {
        let url = format!("s3://{bucket}/{prefix}");
        let observations = OBSERVATIONS.lock().unwrap_or_else(PoisonError::into_inner).entry(url.clone()).or_default().clone();

        let failed = |error: &dyn std::fmt::Display| format!("cannot open {url}: {error}");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| failed(&error))?;
        let builder = environment::configure(bucket, observations.clock.clone()).map_err(|error| failed(&error))?;
        let client = builder.clone().build().map_err(|error| failed(&error))?;

        let is_express = bucket.ends_with("--x-s3") || bucket.ends_with("--xa-s3");
        Ok(Bucket { builder, client, prefix: prefix.to_owned(), url, is_express, retries, observations, runtime })
    }

    fn path(&self, name: &str) -> Path {
        Path::parse(format!("{}/{name}", self.prefix)).expect("the prefix was validated, and our names are valid")
    }

    fn retry<T>(&self, action: &str, attempt: impl FnMut() -> Result<T, Failure>) -> crate::Result<T> {
        self.retries.run(attempt).map_err(|failure| format!("cannot {action} {}: {failure}", self.url))
    }

    fn send<T>(&self, request: impl Future<Output = object_store::Result<T>>) -> Result<T, Failure> {
        self.runtime.block_on(request).map_err(Failure::from)
    }

    /// Object Lock requires a checksum, and more servers accept Content-MD5 than `x-amz-checksum-*`. The library signs an extra
    /// header only as a default of a client. The new client shares the connections and the credentials.
    fn client_for_upload(&self, contents: &[u8]) -> object_store::Result<AmazonS3> {
        if self.is_express || self.builder.get_config_value(&Key::Checksum).is_some() {
            return Ok(self.client.clone());
        }

        let checksum = BASE64_STANDARD.encode(&Md5::digest(contents)[..]);
        let mut headers = HeaderMap::new();
        headers.insert("content-md5", HeaderValue::try_from(checksum).expect("Base64 is printable"));
        self.builder.clone().with_client_options(ClientOptions::new().with_default_headers(headers)).build()
    }
}

impl Store for Bucket {
    fn put(&self, name: &str, contents: Bytes) -> crate::Result<()> {
        self.retry("write to", || self.write(name, &contents, PutMode::Overwrite)).map(drop)
    }

    fn put_if(&self, name: &str, contents: Bytes, expected: Option<&Version>) -> crate::Result<Option<Version>> {
        self.retry("write to", || self.observations.conditions.put_if(self, name, &contents, expected))
    }

    fn get(&self, name: &str) -> crate::Result<Option<Bytes>> {
        Ok(self.retry("read from", || self.read(name))?.map(|(contents, _)| contents))
    }

    fn get_versioned(&self, name: &str) -> crate::Result<Option<(Bytes, Version)>> {
        let Some((contents, etag)) = self.retry("read from", || self.read(name))? else { return Ok(None) };
        let version = conditional::version(&contents, &etag);
        Ok(Some((contents, version)))
    }

    fn list(&self, dir: &str) -> crate::Result<Vec<String>> {
        let prefix = format!("{}/", self.path(dir));
        let name_start = if self.prefix.is_empty() { 0 } else { self.prefix.len() + 1 };
        let mut options = PaginatedListOptions::default();

        let mut names = Vec::new();
        loop {
            let page = self.retry("list", || self.send(self.client.list_paginated(Some(prefix.as_str()), options.clone())))?;
            let listed = page.result.objects.iter().filter_map(|object| object.location.as_ref().get(name_start..));
            names.extend(listed.map(str::to_owned));

            // A page of a versioned bucket is empty if it covers only delete markers.
            match page.page_token.filter(|token| !token.is_empty()) {
                None => return Ok(names),
                token if token == options.page_token => {
                    return Err(format!("cannot list {}: the server repeats a page", self.url));
                }
                token => options.page_token = token,
            }
        }
    }

    fn delete(&self, name: &str) -> crate::Result<()> {
        self.retry("delete from", || unless_missing(self.send(self.client.delete(&self.path(name))))).map(drop)
    }

    fn clock_ms(&self) -> Option<RangeInclusive<u64>> {
        self.observations.clock.bounds_ms(Instant::now())
    }
}

impl Requests for Bucket {
    fn read(&self, name: &str) -> Result<Option<(Bytes, String)>, Failure> {
        let Some(object) = unless_missing(self.send(self.client.get(&self.path(name))))? else { return Ok(None) };
        let etag = object.meta.e_tag.clone().unwrap_or_default();
        Ok(Some((self.send(object.bytes())?, etag)))
    }

    fn write(&self, name: &str, contents: &Bytes, mode: PutMode) -> Result<String, Failure> {
        let client = self.client_for_upload(contents)?;
        let written = self.send(client.put_opts(&self.path(name), contents.clone().into(), mode.into()))?;
        Ok(written.e_tag.unwrap_or_default())
    }
}

fn unless_missing<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(failure) if failure.kind == Kind::Missing => Ok(None),
        result => result.map(Some),
    }
}
