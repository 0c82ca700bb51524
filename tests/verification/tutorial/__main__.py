"""Follows docs/tutorial.md as the page gives it, and then the commands of examples/payments/README.md.

The comment of a command says what to expect. Its first number of three digits is the status, and quoted
text has to appear in the output of `idem`, or else in that of the mock. With "later", the command is
repeated until the worker has done its part, and the wait is printed. Unless the comment promises less than a
minute, the store's leases first become five minutes older. With "kill" or "Ctrl-C", the service gets that
signal as soon as the mock has charged, and is started again. In the end, the books have to equal the mock's
ledger.

A `text` block right after a block of commands is their whole output. In it, `…` stands for any part of a line,
or for any lines if it stands alone. The width of a gap does not count.

Needs curl, and `idem` in target/debug. It skips `cargo install`, which the proof `readme` runs.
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

CHECKOUT: Path = Path(__file__).resolve().parents[3]
TARGET: Path = Path(os.environ.get("CARGO_TARGET_DIR", CHECKOUT / "target")).resolve()
SIGNALS: dict[str, signal.Signals] = {"kill": signal.SIGKILL, "Ctrl-C": signal.SIGINT}
AGE_LEASES: str = """UPDATE idempotency_key SET claimed_at = claimed_at - 300000000,
    lease_until = lease_until - 300000000 WHERE status = 'in_progress'"""
BOOKS: str = """SELECT id || ': ' || cents || ' cents'
    FROM (SELECT id, cents FROM payments UNION ALL SELECT id, cents FROM refunds)"""


def blocks(page: str, language: str) -> list[str]:
    text: str = (CHECKOUT / page).read_text(encoding="utf-8")
    return re.findall(rf"(?ms)^```{language}\n(.*?)^```", text) or sys.exit(f"{page} has no {language} block")


def sessions(page: str) -> list[tuple[str, str]]:
    """Each block of commands, with the output that the page shows for it, if any."""
    text: str = (CHECKOUT / page).read_text(encoding="utf-8")
    pattern: str = r"(?ms)^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```)?"
    found: list[tuple[str, str]] = re.findall(pattern, text)
    if not found or sum(bool(shown) for _, shown in found) != text.count("```text"):
        sys.exit(f"{page} has no commands, or an output that follows none")
    return found


def is_shown(output: str, shown: str) -> bool:
    def pattern(line: str) -> str:
        parts: list[str] = re.sub(" +", " ", line).split("…")
        return r"(?:.*\n)*" if line == "…" else ".*".join(map(re.escape, parts)) + r"\n"

    return bool(re.fullmatch("".join(map(pattern, shown.splitlines())), re.sub(" +", " ", output)))


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def until(what: str, is_done: Callable[[], bool]) -> None:
    for _ in range(1500):
        if is_done():
            return
        time.sleep(0.2)
    sys.exit(f"in five minutes, this has not happened: {what}")


def create_crate(folder: Path, commands: str, dependencies: str) -> Path:
    (folder / "idem").symlink_to(CHECKOUT)
    script: str = re.sub(r"(?m)^cargo install .*$", "", commands)
    subprocess.run(["bash", "-e", "-c", script], cwd=folder, check=True)
    crate: Path = folder / "payments"
    # With the workspace's own path and versions, its compiled dependencies are reused.
    with (crate / "Cargo.toml").open("a") as manifest:
        manifest.write(dependencies.replace("../idem", str(CHECKOUT)))
    shutil.copy(CHECKOUT / "Cargo.lock", crate)
    return crate


class Reader:
    """The three terminals of the page: the mock, the service, and the one for requests."""

    def __init__(self, crate: Path, programs: str) -> None:
        self.crate: Path = crate
        self.address: str = free_address()
        self.provider: str = free_address()
        # Neither debug information nor incremental builds, which shortens the build.
        self.environment: dict[str, str] = {
            "CARGO_TARGET_DIR": str(TARGET),
            "CARGO_PROFILE_DEV_DEBUG": "false",
            "CARGO_INCREMENTAL": "0",
            "PATH": f"{TARGET}/debug:{os.environ['PATH']}",
            "PROVIDER_URL": f"http://{self.provider}",
            "WEBHOOK_URL": f"http://{self.address}/webhook",
        }
        self.mock_command, self.service_command = programs.splitlines()
        self.definitions: list[str] = []
        self.processes: list[subprocess.Popen[str]] = []
        self.is_stopped: bool = True
        self.ledger: Path = crate / "mock.log"

    def shell(self, script: str, output: int | None) -> subprocess.Popen[str]:
        environment: dict[str, str] = {**os.environ, **self.environment}
        environment.pop("DATABASE_URL", None)
        command: list[str] = ["bash", "-c", script.replace("localhost:3000", self.address)]
        return subprocess.Popen(command, cwd=self.crate, env=environment, stdout=output, text=True)

    def sql(self, statement: str) -> list[str]:
        with closing(sqlite3.connect(self.crate / "payments.db", isolation_level=None, timeout=60)) as file:
            return [str(row[0]) for row in file.execute(statement)]

    def build(self) -> None:
        build: subprocess.Popen[str] = self.shell("cargo build --message-format=short 2>&1", subprocess.PIPE)
        messages: str = build.communicate()[0]
        if build.returncode or re.search(r"(?m)^src/.* warning", messages):
            sys.exit(f"the service does not compile without a warning:\n{messages}")

    def start(self, command: str, address: str, log: Path) -> None:
        # The shell and then cargo replace themselves, so that a signal reaches the program.
        script: str = f"LISTEN={address} " + command.replace("cargo run", "exec cargo run --quiet")
        with log.open("w") as output:
            process: subprocess.Popen[str] = self.shell(script, output.fileno())
        self.processes.append(process)
        until(f"{command} listens", lambda: "listening on" in log.read_text() or process.poll() is not None)
        if process.poll() is not None:
            sys.exit(f"{command} has ended:\n{log.read_text()}")

    def start_mock(self) -> None:
        self.start(self.mock_command, self.provider, self.ledger)

    def start_service(self) -> None:
        self.start(self.service_command, self.address, self.crate / "service.log")
        self.is_stopped = False

    def stop_service(self, number: signal.Signals) -> None:
        service: subprocess.Popen[str] = self.processes[-1]
        service.send_signal(number)
        service.wait(60)
        self.is_stopped = True

    def send(self, command: str) -> subprocess.Popen[str]:
        return self.shell("\n".join([*self.definitions, command]), subprocess.PIPE)

    def follow(self, commands: str, shown: str) -> None:
        output: str = "".join(map(self.run, commands.splitlines()))
        if shown and not is_shown(output, shown):
            sys.exit(f"the page shows:\n{shown}but the output is:\n{output}")

    def run(self, line: str) -> str:
        if line == "cargo test":
            if self.shell("cargo test --quiet", None).wait():
                sys.exit("a crash test fails")
        elif " # " in line:
            return self.check(*line.split(" # ", 1))
        elif re.match(r"\w+(\(\) |=)", line):
            self.definitions.append(line)
        else:
            sys.exit(f"no comment says what to expect of: {line}")
        return ""

    def check(self, command: str, comment: str) -> str:
        # `idem` runs before the restart, which could outlast the lease that it is to show.
        if self.is_stopped and not command.startswith("idem "):
            self.start_service()
        seen: int = len(self.ledger.read_text())
        status: str = "".join(re.findall(r"\b\d{3}\b", comment)[:1])
        if "later" in comment:
            began: float = time.monotonic()
            if not re.search(r"\b[1-5]\d seconds later", comment):
                self.sql(AGE_LEASES)
            until(command, lambda: self.send(command).communicate()[0].endswith(f" {status}\n"))
            print(f"waited for {time.monotonic() - began:.0f} s", flush=True)
        request: subprocess.Popen[str] = self.send(command)
        for word, number in SIGNALS.items():
            if word in comment:
                until("the mock charges", lambda: "cents" in self.ledger.read_text()[seen:])
                self.stop_service(number)
        output: str = request.communicate()[0]
        print(f"{command} # {comment}\n    {output.strip()[-100:]}", flush=True)
        if status and not output.endswith(f" {status}\n"):
            sys.exit(f"the status is not {status}")
        for text in re.findall(r'"([^"]+)"', comment):
            if not command.startswith("idem "):
                until(f"the mock prints {text}", lambda text=text: text in self.ledger.read_text()[seen:])
            elif text not in output:
                sys.exit(f"the output lacks {text}:\n{output}")
        return output

    def check_books(self) -> None:
        made: list[str] = re.findall(r"(?m)^(?:ch|re)_\w+: \d+ cents$", self.ledger.read_text())
        booked: list[str] = self.sql(BOOKS)
        if not made or sorted(made) != sorted(booked):
            sys.exit(f"the mock has carried out {made}, but the service has booked {booked}")
        print(f"the books have each of the mock's {len(made)} charges and refunds", flush=True)


def main() -> None:
    # A shell's background job ignores SIGINT, and the service would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    [dependencies] = blocks("docs/tutorial.md", "toml")
    (copying, _), (programs, _), *rest = sessions("docs/tutorial.md")
    rest += sessions("examples/payments/README.md")
    with tempfile.TemporaryDirectory() as folder:
        reader: Reader = Reader(create_crate(Path(folder), copying, dependencies), programs)
        try:
            reader.build()
            reader.start_mock()
            reader.start_service()
            for commands, shown in rest:
                reader.follow(commands, shown)
            reader.check_books()
        finally:
            for process in reader.processes:
                process.kill()
                process.wait()


main()
