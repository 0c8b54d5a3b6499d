"""Writers that run through a scenario: one per pod, and one through the client Service."""

import collections
import contextlib
import itertools
import threading
import time

Write = collections.namedtuple("Write", "name target started finished position is_at_ready_pod")
Failure = collections.namedtuple("Failure", "target time error")

SERVICE = "service"
PODS_MAX = 5
PAUSE_SECONDS = 0.1

NUMBERS = itertools.count()


class Writers:
    """`writes` has the acknowledged writes. `failures` has the failed requests at ready pods that were not being deleted."""

    def __init__(self, release):
        self.release, self.namespace = release, release.namespace
        self.writes, self.failures = [], []
        self.stopped = threading.Event()
        targets = [SERVICE, *release.pods(PODS_MAX)]
        self.threads = [self.namespace.cluster.spawn(self.run, target) for target in targets]

    def stop(self):
        self.stopped.set()
        for thread in self.threads:
            thread.join()

    def wait_for_progress(self):
        """Waits until every pod and the Service have acknowledged new writes."""
        now, targets = time.monotonic(), [SERVICE, *self.release.pods()]

        def has_progressed():
            counts = collections.Counter(write.target for write in self.since(now))
            return all(counts[target] >= 5 for target in targets)

        self.namespace.wait(f"writes at {', '.join(targets)}", has_progressed, timeout=90)

    def since(self, moment):
        return [write for write in self.writes if write.started >= moment]

    def run(self, target):
        # Unready pods get writes too: a second cluster would acknowledge them, and they would be missed later.
        while not self.stopped.wait(0.5):
            pod = self.namespace.pod(target)
            if target == SERVICE or (pod and pod["status"].get("podIP")):
                self.write_until_failure(target, pod and pod["metadata"]["uid"])

    def write_until_failure(self, target, uid):
        was_serving = self.is_serving(target, uid)
        try:
            with contextlib.closing(self.release.connect(None if target == SERVICE else target)) as client:
                while not self.stopped.wait(PAUSE_SECONDS):
                    name, started, was_serving = f"w{next(NUMBERS)}", time.monotonic(), self.is_serving(target, uid)
                    position = client.write(name)
                    is_at_ready_pod = was_serving and self.is_serving(target, uid)
                    self.writes.append(Write(name, target, started, time.monotonic(), position, is_at_ready_pod))
        except Exception as error:
            failure = Failure(target, time.monotonic(), " ".join(repr(error).split())[:300])
            if was_serving and self.is_serving(target, uid):
                self.failures.append(failure)
                self.namespace.event(f"request failed at {target}: {failure.error}")

    def is_serving(self, target, uid):
        pod = self.namespace.pod(target)
        return pod is not None and pod["metadata"]["uid"] == uid and self.namespace.is_ready(target)
