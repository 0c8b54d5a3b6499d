//! Performs the uploaders' requests and jobs. A request that was sent takes effect even if its
//! process has exited.

use super::cluster::State;
use super::{Link, Object, SECOND, TICK, World};
use archivist::{
    BaseName, Job, JobResult, Listing, Manifest, Moment, Note, PartName, Product, Request,
    Response, StateHash,
};
use std::rc::Rc;

/// Maximum delay of a write that takes effect after it has failed.
const LATE_MS_MAX: u64 = 15 * SECOND;

#[derive(Clone)]
pub struct Operation {
    node: usize,
    /// The process that waits for the result.
    process: Option<u64>,
    step: Step,
}

#[derive(Clone)]
enum Step {
    /// A request, and the version that it expects.
    Request(Request, Option<Rc<Manifest>>),
    /// The second half of an emulated conditional write.
    Overwrite(Rc<Manifest>, Option<Rc<Manifest>>),
    Part(PartName, State),
    List,
    Check(Vec<String>),
    Delete(Vec<String>, Option<Note>),
    Respond(Response),
    Finish(JobResult),
}

impl World {
    pub(super) fn send(&mut self, node: usize, request: Request) {
        if matches!(request, Request::LogEmptyWrite) {
            let cluster = &mut self.clusters[self.nodes[node].cluster];
            if self.config.product == Product::ZooKeeper && cluster.has_quorum {
                cluster.write(self.rng.next_u64(), self.now_ms);
            }
            return self.schedule(node, 0, Step::Respond(Response::Written));
        }

        self.counts.requests += 1;
        let is_upload = matches!(request, Request::PutSegment(_) | Request::Probe);
        let delay_ms = self.latency_ms(node) / if is_upload { 1 } else { 8 };
        self.begin(node, delay_ms, Step::Request(request, self.process(node).version.clone()));
    }

    pub(super) fn start_job(&mut self, node: usize, job: Job) {
        let delay_ms = self.latency_ms(node);
        let commit = &self.clusters[self.nodes[node].cluster].log[self.nodes[node].applied];
        let step = match job {
            Job::Base { id } => {
                self.counts.bases_started += 1;
                let moment = Moment {
                    time_ms: self.nodes[node].now(self.now_ms).wall_ms,
                    point: commit.point,
                };
                let base =
                    BaseName { id, moment, position: commit.entry.position, is_legacy: false };
                Step::Part(PartName { base, number: 0, is_last: false }, commit.state)
            }
            Job::Hash => {
                let hash = StateHash { point: commit.point, compacted: 0, value: commit.state };
                return self.schedule(node, 0, Step::Finish(JobResult::Hash(Some(hash))));
            }
            Job::List => Step::List,
            Job::Check(names) => Step::Check(names),
            Job::Delete(names, note) => Step::Delete(names, note),
        };
        self.begin(node, delay_ms, step);
    }

    pub(super) fn perform(&mut self, Operation { node, process, step }: Operation) {
        let is_awaited =
            self.processes[node].as_ref().is_some_and(|it| Some(it.uploader.process()) == process);
        let mut version = None;
        let next = match step {
            Step::Request(Request::Read, _) => {
                version = Some(self.store.manifest.clone());
                Step::Respond(match self.store.manifest.as_deref() {
                    Some(manifest) => Response::Manifest(Box::new(manifest.clone())),
                    None => Response::NoManifest(self.list()),
                })
            }
            Step::Request(Request::PutNote(_), _) if self.store.rejects_writes => step.failure(),
            Step::Request(Request::PutNote(note), _) => {
                self.store.notes.insert(note.to_string());
                Step::Respond(Response::Written)
            }
            Step::Request(Request::LogEmptyWrite, _) => unreachable!("it goes to the cluster"),
            Step::Request(..) | Step::Part(..) if self.store.is_full() => step.failure(),
            Step::Request(Request::Probe, _) => Step::Respond(Response::Written),
            Step::Request(Request::PutSegment(segment), _) => {
                self.check_writer(node);
                if segment.1.entries.len() == self.config.read_entries_max {
                    self.oracle.full_segment_ms = self.now_ms;
                }
                self.store.objects.insert(segment.0.to_string(), Object::Segment(segment.1));
                Step::Respond(Response::Written)
            }
            Step::Request(Request::PutManifest(_), expected) if expected != self.store.manifest => {
                Step::Respond(Response::Conflict)
            }
            Step::Request(Request::PutManifest(manifest), expected) => {
                let operation =
                    Operation { node, process, step: Step::Overwrite(manifest.into(), expected) };
                if self.config.has_conditional_writes {
                    return self.perform(operation);
                }
                self.counts.requests += 1;
                let delay_ms = if process.is_some() {
                    self.latency_ms(node) / 8
                } else {
                    self.rng.below(LATE_MS_MAX)
                };
                return self.operations.push((self.now_ms + delay_ms, operation));
            }
            Step::Overwrite(manifest, expected) => {
                self.check_manifest_write(node, &manifest, expected.as_deref());
                self.counts.manifests += 1;
                self.store.manifest = Some(manifest);
                version = Some(self.store.manifest.clone());
                Step::Respond(Response::Written)
            }
            Step::Part(part, state) => {
                self.counts.requests += 1;
                self.store.objects.insert(part.to_string(), Object::Part(state));
                if !part.is_last && is_awaited {
                    let delay_ms = 4 * self.latency_ms(node);
                    return self.begin(
                        node,
                        delay_ms,
                        Step::Part(PartName { number: 1, is_last: true, ..part }, state),
                    );
                }
                Step::Finish(JobResult::Base { name: part.base, bytes: 1 })
            }
            Step::List => Step::Finish(JobResult::Listed(self.list())),
            Step::Check(ref names) => {
                self.counts.requests += names.len() as u64;
                let is_readable = |name: &String| {
                    self.store.objects.contains_key(name) && !self.store.unreadable.contains(name)
                };
                if names.iter().all(is_readable) {
                    Step::Finish(JobResult::Checked)
                } else {
                    step.failure()
                }
            }
            Step::Delete(ref names, note) => {
                self.trace(format_args!("m{node} deletes {} objects", names.len()));
                self.store.delete(names);
                if note.is_some() && self.store.rejects_writes {
                    step.failure()
                } else {
                    self.store.notes.extend(note.map(|note| note.to_string()));
                    Step::Finish(JobResult::Deleted)
                }
            }
            Step::Respond(_) | Step::Finish(_) => step,
        };

        let Some(process) = self.processes[node].as_mut().filter(|_| is_awaited) else { return };
        if let Some(version) = version {
            process.version = version;
        }
        match next {
            Step::Respond(response) => process.response = Some(response),
            Step::Finish(result) => process.job_result = Some(result),
            _ => unreachable!("every step ends with a result"),
        }
    }

    fn list(&mut self) -> Listing {
        self.counts.requests += Listing::DIRS.len() as u64;
        self.store.listing()
    }

    fn begin(&mut self, node: usize, delay_ms: u64, step: Step) {
        match self.nodes[node].link {
            Link::Down => self.schedule(node, delay_ms, step.failure()),
            Link::Flaky if self.rng.one_in(1, 3) => {
                let failure = step.failure();
                if self.rng.one_in(2, 3) {
                    let late_ms = self.rng.below(2) * self.rng.below(LATE_MS_MAX);
                    self.operations
                        .push((self.now_ms + late_ms, Operation { node, process: None, step }));
                }
                self.schedule(node, delay_ms, failure);
            }
            _ => self.schedule(node, delay_ms, step),
        }
    }

    fn schedule(&mut self, node: usize, delay_ms: u64, step: Step) {
        let process = Some(self.process(node).uploader.process());
        self.operations.push((self.now_ms + delay_ms, Operation { node, process, step }));
    }

    fn latency_ms(&mut self, node: usize) -> u64 {
        match self.nodes[node].link {
            Link::Slow(max_ms) => max_ms - self.rng.below(max_ms / 2),
            _ => TICK,
        }
    }
}

impl Step {
    fn failure(&self) -> Step {
        match self {
            Step::Request(..) => Step::Respond(Response::Failed("request failed".to_owned())),
            _ => Step::Finish(JobResult::Failed("job failed".to_owned())),
        }
    }
}
