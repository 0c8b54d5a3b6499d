"""Runs a job on a Flink cluster with two JobManagers. Arguments: connection string, Flink's package, Java home."""

import json
from pathlib import Path
from typing import Any

from driver import TIMEOUT_SECONDS, Processes, UnavailableError, request, serve
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NoNodeError

JOB_MANAGERS = range(2)
REST_PORT = 8081
RPC_PORT = 6123

# Flink's start scripts would compute the TaskManager's resources, but the package does not include them.
CONFIG = """
high-availability.type: zookeeper
high-availability.storageDir: file://{directory}/ha
high-availability.zookeeper.quorum: {hosts}
high-availability.zookeeper.client.session-timeout: 20 s
execution.checkpointing.dir: file://{directory}/checkpoints
execution.checkpointing.interval: 500 ms
restart-strategy.type: fixed-delay
restart-strategy.fixed-delay.attempts: 1000
web.refresh-interval: 500 ms
rest.address: localhost
jobmanager.rpc.address: localhost
taskmanager.host: localhost
taskmanager.cpu.cores: 1
taskmanager.memory.framework.heap.size: 128m
taskmanager.memory.framework.off-heap.size: 128m
taskmanager.memory.task.heap.size: 128m
taskmanager.memory.task.off-heap.size: 0m
taskmanager.memory.managed.size: 16m
taskmanager.memory.network.min: 16m
taskmanager.memory.network.max: 16m
taskmanager.memory.jvm-metaspace.size: 256m
taskmanager.memory.jvm-overhead.min: 192m
taskmanager.memory.jvm-overhead.max: 192m
"""


class Flink:
    def __init__(self, processes: Processes, hosts: str, home: str, java_home: str) -> None:
        self.processes, self.java_home = processes, java_home
        self.classpath = f"{home}/pyflink/lib/*"
        self.zookeeper = KazooClient(hosts)
        self.zookeeper.start(TIMEOUT_SECONDS)
        # The highest id of a completed checkpoint that Flink has reported.
        self.completed = 0
        (processes.directory / "config.yaml").write_text(CONFIG.format(directory=processes.directory, hosts=hosts))
        source = str(Path(__file__).resolve().with_name("SequenceJob.java"))
        processes.run("javac", [f"{java_home}/bin/javac", "-proc:none", "-cp", self.classpath, "-d", ".", source])
        processes.run("jar", [f"{java_home}/bin/jar", "cfe", "job.jar", "SequenceJob", "SequenceJob.class"])
        for manager in JOB_MANAGERS:
            self.start(manager)
        processes.start("taskmanager", self.java("runtime.taskexecutor.TaskManagerRunner", "--configDir", "."))
        processes.wait("a task slot", lambda: self.rest("/overview")["slots-total"])
        processes.run("submit", self.java("client.cli.CliFrontend", "run", "--detached", "job.jar"))
        self.job = processes.wait("the job", lambda: self.rest("/jobs")["jobs"])[0]["id"]

    def progress(self) -> str:
        self.processes.wait("a checkpoint", lambda: self.checkpoint("completed"))
        target = self.completed + 5
        self.processes.wait(f"checkpoint {target}", lambda: self.checkpoint("completed") >= target)
        return f"completed checkpoint {self.completed}"

    def failover(self) -> str:
        self.processes.wait("a standby", lambda: len(self.children("leader/latch")) == len(JOB_MANAGERS))
        old = self.processes.wait("a leader", self.leaders)[0]
        completed = self.completed
        self.processes.kill(f"jobmanager{old}")
        restored = self.processes.wait("the standby to recover the job", lambda: self.checkpoint("restored"))
        assert restored >= completed, f"restored checkpoint {restored}, but {completed} was complete"
        self.start(old)
        return f"the standby replaced jobmanager{old} and restored checkpoint {restored}"

    def verify(self) -> str:
        stores = ["execution-plans", "jobs"]
        self.processes.wait("the job's nodes", lambda: all(self.children(store) == [self.job] for store in stores))
        self.rest(f"/jobs/{self.job}?mode=cancel", "PATCH")
        self.processes.wait("the job's nodes to be deleted", lambda: not any(map(self.children, stores)))
        return f"canceled the job after checkpoint {self.completed}"

    def start(self, manager: int) -> None:
        ports = [f"-Drest.port={REST_PORT + manager}", f"-Dhigh-availability.jobmanager.port={RPC_PORT + manager}"]
        command = self.java("runtime.entrypoint.StandaloneSessionClusterEntrypoint", "--configDir", ".", *ports)
        self.processes.start(f"jobmanager{manager}", command)
        self.processes.wait(f"jobmanager{manager} to start", lambda: request(REST_PORT + manager, "GET", "/overview"))

    def java(self, main_class: str, *arguments: str) -> list[str]:
        return [
            *["env", "FLINK_CONF_DIR=.", f"{self.java_home}/bin/java", "-cp", self.classpath],
            *["-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dlog4j2.level=INFO"],
            *[f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in ["lang", "nio", "util"]],
            f"-Djava.io.tmpdir={self.processes.directory}",
            f"org.apache.flink.{main_class}",
            *arguments,
        ]

    def checkpoint(self, kind: str) -> int:
        """Returns the id of the latest "completed" or "restored" checkpoint, or 0."""
        status = self.rest(f"/jobs/{self.job}/status")["status"]
        assert status != "FAILED", self.rest(f"/jobs/{self.job}/exceptions")
        latest = self.rest(f"/jobs/{self.job}/checkpoints")["latest"]
        if latest["completed"]:
            self.completed = max(self.completed, latest["completed"]["id"])
        return int(latest[kind]["id"]) if latest[kind] else 0

    def rest(self, path: str, method: str = "GET") -> Any:
        for manager in self.leaders():
            return json.loads(request(REST_PORT + manager, method, path))
        raise UnavailableError("no JobManager is the leader")

    def leaders(self) -> list[int]:
        """Returns the JobManager whose address is published in ZooKeeper, if any."""
        try:
            address, _ = self.zookeeper.get("/flink/default/leader/dispatcher/connection_info")
        except KazooException as error:
            raise UnavailableError(repr(error)) from error
        return [manager for manager in JOB_MANAGERS if f":{RPC_PORT + manager}/".encode() in address]

    def children(self, path: str) -> list[str]:
        try:
            return list(self.zookeeper.get_children(f"/flink/default/{path}"))
        except NoNodeError:
            return []
        except KazooException as error:
            raise UnavailableError(repr(error)) from error


if __name__ == "__main__":
    serve(Flink)
