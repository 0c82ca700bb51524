"""A server process, with the times at which a fault was injected into it."""

import asyncio
import json
import math
import os
import signal
import subprocess
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from client import hang_up, request
from system import PATIENCE, Process, end, now, spawn

# What a server logs when it stops waiting for a write or a claim, and tells its client `outcome-unknown`.
WAITS: list[bytes] = [b"the run waits for the store", b"the outcome of the call could not be confirmed"]


class Server:
    def __init__(self, log: Path, command: list[object], published: Callable[[str, str], None]) -> None:
        self.log, self.command, self.published = log, command, published
        self.port: int = 0
        self.environment: dict[str, str] = {}
        self.process: Process | None = None
        self.reader: asyncio.Task[None] | None = None
        self.up_since: float = math.inf

    async def start(self) -> None:
        # By default glibc keeps freed memory for each thread, and each SQLite connection is a thread.
        environment = os.environ | {"MALLOC_ARENA_MAX": "1"} | self.environment
        with self.log.open("a") as log:
            self.process = await spawn(*self.command, stdout=subprocess.PIPE, stderr=log, env=environment)
        assert self.process.stdout
        if not (line := await asyncio.wait_for(self.process.stdout.readline(), PATIENCE)):
            raise RuntimeError(f"{self.log.stem} did not start")
        self.port, self.up_since = int(line), now()
        self.reader = asyncio.create_task(self.listen(self.process.stdout))

    async def listen(self, lines: asyncio.StreamReader) -> None:
        async for line in lines:
            self.published(*line.decode().split())

    async def stop(self, number: int) -> None:
        self.up_since = math.inf
        await asyncio.wait_for(end(self.process, number), PATIENCE)
        hang_up(self.port)
        if self.reader:
            await self.reader
        if number == signal.SIGTERM and self.process and self.process.returncode:
            raise RuntimeError(f"{self.log.stem} ended with {self.process.returncode} after SIGTERM")

    async def restart(self, number: int) -> None:
        await self.stop(number)
        await self.start()

    async def sql(self, sql: str, begin: str | None = None, millis: int = 0) -> list[str]:
        """Runs statements of the application through the store's pool."""
        answer = await request(self.port, "POST /sql", [begin, sql, millis], seconds=PATIENCE)
        if answer.status != 200:
            raise RuntimeError(f"{sql}: {answer}")
        return json.loads(answer.text)

    def log_size(self) -> int:
        return self.log.stat().st_size

    def has_waited_for_store(self, since: int) -> bool:
        """Whether the log has such a wait after its first `since` bytes."""
        with self.log.open("rb") as log:
            log.seek(since)
            said: bytes = log.read()
        return any(wait in said for wait in WAITS)

    def files(self) -> list[str]:
        assert self.process
        files: list[str] = []
        for link in Path(f"/proc/{self.process.pid}/fd").iterdir():
            with suppress(FileNotFoundError):  # closed meanwhile
                files.append(str(link.readlink()))
        return files

    def megabytes(self) -> float:
        assert self.process
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.split("RssAnon:")[1].split()[0]) / 1024
