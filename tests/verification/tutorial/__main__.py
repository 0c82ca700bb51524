"""Builds and runs each stage of docs/tutorial.md as the page gives it, on one database.

The comment of a command says what to expect. Its first number of three digits is the status, and quoted
text has to appear in the output of `idem`, or else in that of the mock. With "later", the store's leases
become five minutes older, and the command is repeated until the worker has done its part. With "Ctrl-C", the
service gets SIGINT as soon as the mock has charged, and is started again. Each stage also leaves a payment
open, which the next one has to finish. Needs curl, and `idem` and `mock-provider` in target/debug.
"""

import os
import re
import shutil
import signal
import socket
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import stages

TARGET: Path = Path(os.environ.get("CARGO_TARGET_DIR", stages.CHECKOUT / "target")).resolve()
AGE_LEASES: str = """UPDATE idempotency_key SET claimed_at = claimed_at - 300000000,
    lease_until = lease_until - 300000000 WHERE status = 'in_progress'"""


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def until(what: str, is_done: Callable[[], bool]) -> None:
    for _ in range(1500):
        if is_done():
            return
        time.sleep(0.2)
    sys.exit(f"in five minutes, this has not happened: {what}")


class Reader:
    """The three terminals of the page: the mock, the service, and the one for requests."""

    def __init__(self, crate: Path) -> None:
        self.crate: Path = crate
        self.address: str = free_address()
        provider: str = free_address()
        # As in the workspace, so that its compiled dependencies are reused.
        self.environment: dict[str, str] = {
            "CARGO_TARGET_DIR": str(TARGET),
            "CARGO_PROFILE_DEV_DEBUG": "false",
            "CARGO_INCREMENTAL": "0",
            "PATH": f"{TARGET}/debug:{os.environ['PATH']}",
            "LISTEN": self.address,
            "PROVIDER_URL": f"http://{provider}",
            "WEBHOOK_URL": f"http://{self.address}/webhook",
        }
        self.definitions: list[str] = []
        self.start_command: str = ""
        self.service: subprocess.Popen[str] | None = None
        self.ledger: Path = crate / "mock.log"
        with self.ledger.open("w") as log:
            mock: str = f"LISTEN={provider} WEBHOOK_SECRET=demo exec mock-provider"
            self.mock: subprocess.Popen[str] = self.shell(mock, log.fileno())

    def shell(self, script: str, output: int | None) -> subprocess.Popen[str]:
        environment: dict[str, str] = {**os.environ, **self.environment}
        environment.pop("DATABASE_URL", None)
        command: list[str] = ["bash", "-c", script.replace("localhost:3000", self.address)]
        return subprocess.Popen(command, cwd=self.crate, env=environment, stdout=output, text=True)

    def sql(self, statement: str) -> list[str]:
        with closing(sqlite3.connect(self.crate / "payments.db", isolation_level=None, timeout=60)) as file:
            return [str(row[0]) for row in file.execute(statement)]

    def stop(self) -> None:
        if self.service:
            self.service.send_signal(signal.SIGINT)
            self.service.wait(60)

    def start(self) -> None:
        self.stop()
        log: Path = self.crate / "service.log"
        with log.open("w") as output:
            script: str = self.start_command.replace("cargo run", "exec cargo run --quiet")
            service: subprocess.Popen[str] = self.shell(script, output.fileno())
        self.service = service
        until("the service listens", lambda: "listening on" in log.read_text() or service.poll() is not None)
        if service.poll() is not None:
            sys.exit(f"the service has ended:\n{log.read_text()}")

    def send(self, command: str) -> subprocess.Popen[str]:
        return self.shell("\n".join([*self.definitions, command]), subprocess.PIPE)

    def run(self, line: str) -> None:
        command, _, comment = line.partition(" # ")
        if not comment:
            self.definitions.append(line)
            return
        seen: int = len(self.ledger.read_text())
        status: str = "".join(re.findall(r"\b\d{3}\b", comment)[:1])
        if "later" in comment:
            self.sql(AGE_LEASES)
            until(line, lambda: self.send(command).communicate()[0].endswith(f" {status}\n"))
        request: subprocess.Popen[str] = self.send(command)
        if "Ctrl-C" in comment:
            until("the mock charges", lambda: "cents" in self.ledger.read_text()[seen:])
            self.start()
        output: str = request.communicate()[0]
        print(f"{line}\n    {output.strip()[-100:]}", flush=True)
        if status and not output.endswith(f" {status}\n"):
            sys.exit(f"the status is not {status}")
        for text in re.findall(r'"([^"]+)"', comment):
            if not command.startswith("idem "):
                until(f"the mock prints {text}", lambda text=text: text in self.ledger.read_text()[seen:])
            elif text not in output:
                sys.exit(f"the output lacks {text}:\n{output}")

    def check_books(self) -> None:
        made: list[str] = re.findall(r"(?m)^(ch_\w+): \d+ cents$", self.ledger.read_text())
        booked: list[str] = self.sql("SELECT id FROM payments")
        if sorted(made) != sorted(booked):
            sys.exit(f"the mock has charged {made}, but the service has booked {booked}")


def write(stage: stages.Stage, crate: Path, manifest: str) -> None:
    dependencies: str = stage.dependencies.replace("../idem", str(stages.CHECKOUT))
    (crate / "Cargo.toml").write_text(manifest + dependencies)
    for name, code in stage.files.items():
        (crate / name).parent.mkdir(parents=True, exist_ok=True)
        (crate / name).write_text(code)
    # The workspace's versions, also for the dependencies that this stage adds.
    shutil.copy(stages.CHECKOUT / "Cargo.lock", crate)


def follow(reader: Reader, stage: stages.Stage, number: int) -> None:
    build: subprocess.Popen[str] = reader.shell("cargo build --message-format=short 2>&1", subprocess.PIPE)
    messages: str = build.communicate()[0]
    if build.returncode or re.search(r"(?m)^src/.* warning", messages):
        sys.exit(f"the stage does not compile without a warning:\n{messages}")
    reader.start_command = next((it for it in stage.commands if "cargo run" in it), reader.start_command)
    reader.start()
    for line in stage.commands:
        if line == "cargo test":
            if reader.shell("cargo test --quiet", None).wait():
                sys.exit("the crash test fails")
        elif "cargo run" not in line:
            reader.run(line)
    if number > 0:
        reader.run(f"pay open{number - 1} open{number - 1} visa 13 # 201, left open by the stage before")
    reader.check_books()
    reader.run(f"pay open{number} open{number} visa 13 # 503")


def main() -> None:
    # A shell's background job ignores SIGINT, and the service would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["cargo", "new", "--quiet", "--vcs=none", "payments"], cwd=folder, check=True)
        crate: Path = Path(folder, "payments")
        manifest: str = (crate / "Cargo.toml").read_text()
        reader: Reader = Reader(crate)
        try:
            for number, stage in enumerate(stages.read()):
                print(f"\n{stage.title}", flush=True)
                write(stage, crate, manifest)
                follow(reader, stage, number)
        finally:
            reader.mock.kill()
            if reader.service:
                reader.service.kill()


main()
