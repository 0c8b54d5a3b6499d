"""Writers that run through a scenario: one per pod, and one through the client Service."""

import collections
import contextlib
import itertools
import threading
import time

Write = collections.namedtuple("Write", "name target started finished position is_at_ready_pod")
Failure = collections.namedtuple("Failure", "target time error")

SERVICE = "service"
# The writer that opens a new connection to the Service for each write, as etcdctl does.
NEW_CONNECTIONS = "service, new connection"
PODS_MAX = 5
# Time between a writer's requests: normally, and while failures are counted.
PAUSE_SECONDS = 1
SHORT_PAUSE_SECONDS = 0.2

NUMBERS = itertools.count()


class Writers:
    """`writes` has the acknowledged writes.

    `failures` has the failed requests through the Service, and at ready pods that were not being deleted.
    """

    def __init__(self, release):
        self.release, self.namespace = release, release.namespace
        self.writes, self.failures = [], []
        self.pause = PAUSE_SECONDS
        self.stopped = threading.Event()
        targets = [SERVICE, *release.pods(PODS_MAX)]
        self.threads = [self.namespace.cluster.spawn(self.run, target) for target in targets]

    def stop(self):
        self.stopped.set()
        for thread in self.threads:
            thread.join()

    @contextlib.contextmanager
    def intensified(self):
        """Writes more often, and also on new connections, unless each would cost the server a password check."""
        ended = threading.Event()
        threads = [] if self.release.credentials.user else [self.namespace.cluster.spawn(self.run_new_connections, ended)]
        self.pause = SHORT_PAUSE_SECONDS
        try:
            yield
        finally:
            self.pause = PAUSE_SECONDS
            ended.set()
            for thread in threads:
                thread.join()

    def wait_for_progress(self):
        """Waits until every pod and the Service have acknowledged new writes."""
        now, targets = time.monotonic(), [SERVICE, *self.release.pods()]

        def has_progressed():
            counts = collections.Counter(write.target for write in self.since(now))
            return all(counts[target] >= 2 for target in targets)

        self.namespace.wait(f"writes at {', '.join(targets)}", has_progressed)

    def since(self, moment):
        return [write for write in self.writes if write.started >= moment]

    def run(self, target):
        # Unready pods get writes too: a second cluster would acknowledge them, and they would be missed later.
        while not self.stopped.wait(1):
            pod = self.namespace.pod(target)
            if target == SERVICE or (pod and pod["status"].get("podIP")):
                self.write_until_failure(target, pod and pod["metadata"]["uid"])

    def run_new_connections(self, ended):
        while not ended.wait(SHORT_PAUSE_SECONDS):
            name = f"w{next(NUMBERS)}"
            started = time.monotonic()
            try:
                position = self.release.request(None, "write", name)
            except Exception as error:
                self.record_failure(NEW_CONNECTIONS, error)
            else:
                self.writes.append(Write(name, NEW_CONNECTIONS, started, time.monotonic(), position, False))

    def write_until_failure(self, target, uid):
        was_serving = self.is_serving(target, uid)
        try:
            with contextlib.closing(self.release.connect(None if target == SERVICE else target)) as client:
                while not self.stopped.wait(self.pause):
                    name, started, was_serving = f"w{next(NUMBERS)}", time.monotonic(), self.is_serving(target, uid)
                    position = client.write(name)
                    is_at_ready_pod = was_serving and self.is_serving(target, uid)
                    self.writes.append(Write(name, target, started, time.monotonic(), position, is_at_ready_pod))
        except Exception as error:
            is_at_ready_pod = was_serving and self.is_serving(target, uid)
            if target == SERVICE or (is_at_ready_pod and not self.namespace.is_deleted(target, uid)):
                self.record_failure(target, error)

    def record_failure(self, target, error):
        # python-etcd3 replaces gRPC's error with one that has no details.
        text = " ".join(repr(error.__context__ or error).split())[:300]
        self.failures.append(Failure(target, time.monotonic(), text))
        self.namespace.event(f"request failed at {target}: {text}")

    def is_serving(self, target, uid):
        pod = self.namespace.pod(target)
        return pod is not None and pod["metadata"]["uid"] == uid and self.namespace.is_ready(target)
