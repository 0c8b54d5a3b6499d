"""Process control and the command loop for the drivers of `originals/applications.rs`."""

import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Protocol, TypeVar

TIMEOUT_SECONDS = 300

T = TypeVar("T")


class Application(Protocol):
    def progress(self) -> str:
        """Waits for new work that depends on ZooKeeper."""

    def failover(self) -> str:
        """Kills the application's own leader, waits for a successor, and restarts the process."""

    def verify(self) -> str:
        """Stops the workload and checks the final state."""


class UnavailableError(Exception):
    """A request failed, and may succeed later."""


class Processes:
    """Named processes, with their logs in one directory."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, command: list[str]) -> None:
        with (self.directory / f"{name}.log").open("ab") as log:
            self.running[name] = subprocess.Popen(
                command, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def run(self, name: str, command: list[str]) -> None:
        self.start(name, command)
        assert self.running[name].wait(TIMEOUT_SECONDS) == 0, f"{name} failed"
        del self.running[name]

    def kill(self, name: str) -> None:
        process = self.running.pop(name)
        process.kill()
        process.wait()

    def wait(self, what: str, poll: Callable[[], T | None]) -> T:
        """Returns the first true result of `poll`. Fails if any process exits."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        last_error = None
        while time.monotonic() < deadline:
            for name, process in self.running.items():
                assert process.poll() is None, f"{name} exited with status {process.returncode}"
            try:
                if result := poll():
                    return result
            except UnavailableError as error:
                last_error = error
            time.sleep(0.3)
        raise TimeoutError(f"timed out waiting for {what}; last error: {last_error}")


def serve(start: Callable[..., Application]) -> None:
    """Starts the application with the program's arguments, and responds to each command with one line."""
    with tempfile.TemporaryDirectory() as directory:
        processes = Processes(Path(directory))
        try:
            application = start(processes, *sys.argv[1:])
            for command in sys.stdin:
                print(getattr(application, command.strip())(), flush=True)
        except Exception:
            for log in sorted(processes.directory.glob("*.log")):
                print(f"--- log tail of {log.stem}\n{log.read_text(errors='replace')[-4000:]}", file=sys.stderr)
            raise
        finally:
            for name in list(processes.running):
                processes.kill(name)


def request(port: int, method: str, path: str, body: str | None = None) -> str:
    connection = HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request(method, path, body)
        response = connection.getresponse()
        text = response.read().decode()
    except (OSError, HTTPException) as error:
        raise UnavailableError(f"port {port}: {error}") from error
    finally:
        connection.close()
    if response.status >= 300:
        raise UnavailableError(f"port {port}: {response.status} {text[:500]}")
    return text
