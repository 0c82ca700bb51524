"""Two servers, their clients, and what the provider and the broker have seen."""

import asyncio
import itertools
import json
import subprocess
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path
from zlib import crc32

from client import Answer, hang_up, request
from cluster import Cluster
from system import PATIENCE, Process, end, now, spawn, until

ROUTES = ("charges", "once", "consume")
SERVERS = (0, 1)
LEASE_MS = 3000
# A server runs 64 requests of one account at a time, and the faults have to meet more than that.
ACCOUNTS = 7
TABLES = """CREATE ROLE shop LOGIN; GRANT ALL ON SCHEMA public TO shop;
    GRANT pg_read_all_stats TO shop; SET ROLE shop;
    CREATE TABLE orders (id uuid DEFAULT gen_random_uuid(), item text, charge text);
    CREATE TABLE parcels (event text)"""


@dataclass
class Operation:
    """A keyed request, or the delivery of an event."""

    route: str
    item: str
    server: int
    counted: int = 0  # the attempts that may have done something
    failures: int = 0
    acknowledged: Answer | None = None
    is_in_doubt: bool = False
    ended: float | None = None

    def path(self) -> str:
        """Half of the requests take the form with fewer commits, unless they aim at a write that it lacks."""
        has_form = self.route != "consume" and not self.item.endswith(("mark", "insert", "emit"))
        return f"/{self.route}/fast" if has_form and crc32(self.item.encode()) % 2 else f"/{self.route}"


class Service:
    def __init__(self, cluster: Cluster, tasks: asyncio.TaskGroup) -> None:
        self.cluster, self.tasks = cluster, tasks
        self.processes: list[Process] = []
        self.ports: list[int] = []
        self.pool = 0
        self.numbers = itertools.count()
        self.operations: list[Operation] = []
        self.open: set[asyncio.Task[None]] = set()
        self.consumers = asyncio.Semaphore(8)
        # The servers' lines, by their first word and their item.
        self.said: dict[str, dict[str, list[str]]] = defaultdict(dict)

    async def start(self, program: Path) -> None:
        await self.cluster.primary.sql(TABLES)
        doubt_unseen = json.dumps(not self.cluster.is_synchronous)
        for name in (f"server{server}" for server in SERVERS):
            with (self.cluster.folder / f"{name}.log").open("w") as log:
                command = program, self.cluster.url(name), LEASE_MS, doubt_unseen
                process = await spawn(*command, stdout=subprocess.PIPE, stderr=log)
            self.processes.append(process)
            assert process.stdout
            if not (line := await asyncio.wait_for(process.stdout.readline(), PATIENCE)):
                raise RuntimeError(f"{name} did not start: {Path(log.name).read_text()}")
            port, self.pool = map(int, line.split())
            self.ports.append(port)
            self.tasks.create_task(self.listen(process.stdout))

    async def listen(self, lines: asyncio.StreamReader) -> None:
        async for line in lines:
            verb, item, value = line.decode().split()
            self.said[verb].setdefault(item, []).append(value)
            if verb == "published":
                delivery = Operation("consume", value, next(self.numbers) % 2)
                self.track(delivery, self.tasks.create_task(self.deliver(delivery)))

    async def deliver(self, delivery: Operation) -> None:
        async with self.consumers:
            await self.retry(delivery)

    async def flush(self) -> None:
        name = str(next(self.numbers))
        await self.tell("flush", name)
        await until("the servers' output", lambda: len(self.said["flushed"].get(name, [])) == len(SERVERS))

    async def tell(self, route: str, value: object) -> None:
        for port in self.ports:
            if (await request(port, f"POST /{route}", value)).status != 200:
                raise RuntimeError(f"a server did not answer /{route}")

    def begin(self, route: str, server: int, suffix: str = "") -> tuple[Operation, asyncio.Task[None]]:
        operation = Operation(route, f"{route}-{next(self.numbers):06}{suffix}", server)
        return operation, self.track(operation, self.tasks.create_task(self.retry(operation)))

    def track(self, operation: Operation, task: asyncio.Task[None]) -> asyncio.Task[None]:
        self.operations.append(operation)
        self.open.add(task)
        task.add_done_callback(self.open.discard)
        return task

    async def attempt(self, operation: Operation) -> Answer:
        """Sends it to the servers in turn, and counts attempts as idem-client does."""
        port, operation.server = self.ports[operation.server], 1 - operation.server
        operation.counted += 1
        headers = f"Idempotency-Key: {operation.item}\r\nIdempotency-Attempt: {operation.counted}\r\n"
        headers += f"Account: {crc32(operation.item.encode()) % ACCOUNTS}\r\n"
        answer = await request(port, f"POST {operation.path()}", operation.item, headers)
        operation.counted -= answer.text == "store-unavailable"
        if answer.status == 201 and not operation.acknowledged:
            operation.acknowledged = answer
        return answer

    async def ask(self, operation: Operation) -> Answer:
        """Repeats a request until its answer is final, or the service hangs."""
        limit = now() + PATIENCE
        while True:
            answer = await self.attempt(operation)
            is_final = 0 < answer.status < 500 and answer.text != "in-progress"
            if is_final or now() > limit:
                return answer
            operation.failures += 1
            await asyncio.sleep(1)

    async def retry(self, operation: Operation) -> None:
        operation.is_in_doubt = (await self.ask(operation)).text == "in-doubt"
        operation.ended = now()

    async def drain(self) -> None:
        while self.open:
            await asyncio.wait(self.open)

    async def stop(self) -> None:
        for port in self.ports:
            hang_up(port)
        for process in self.processes:
            await end(process)
