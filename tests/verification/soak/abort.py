"""One request aborts every process that runs it, under the library's default times and a supervisor."""

import asyncio
import resource
import signal
import subprocess
from collections import Counter

from client import request
from servers import Server
from soak import Soak
from stores import TABLES
from system import now, spawn, until

ROUND = 160  # seconds of lease, grace and pass, within which a worker takes over from a dead process
MOST_DEATHS = 4  # the client's run, and three of workers
FATAL = "fatal"


class Abort(Soak):
    async def run(self) -> str:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        await self.store.create()
        provider = Server(self.store.folder / "provider.log", [self.program], self.published)
        try:
            await provider.start()
            command = [self.program, self.store.url, provider.port, 6 * 3600]
            self.servers.append(server := Server(self.store.folder / "server.log", command, self.published))
            server.environment = {"SOAK_DEFAULT_TIMES": "1"}
            await server.start()
            await server.sql(TABLES)
            async with asyncio.TaskGroup() as group:
                supervisor = group.create_task(self.supervise(server))
                await self.live()
                await self.audit(provider.port)
                supervisor.cancel()
        finally:
            for each in *self.servers, provider:
                await each.stop(signal.SIGKILL)
        counts = ", ".join(f"{count} {name}" for name, count in sorted(self.counts.items()))
        return "\n".join([counts, *self.events])

    async def supervise(self, server: Server) -> None:
        while server.process:
            code = await server.process.wait()
            self.note(f"the server has ended with {code}")
            self.counts["deaths"] += 1
            if code != -signal.SIGABRT or self.counts["deaths"] > MOST_DEATHS or self.counts["blocked"]:
                raise RuntimeError(f"death {self.counts['deaths']}, with {code}, is not allowed")
            await server.restart(signal.SIGKILL)

    async def live(self) -> None:
        async with asyncio.TaskGroup() as group:
            traffic = group.create_task(self.client(group))
            await self.reach(10)
            await self.abandon(FATAL, 0)
            limit = now() + (MOST_DEATHS + 1) * ROUND
            while not (await self.store.report("show", FATAL))["blocked"]:
                if now() > limit:
                    raise RuntimeError("the fatal request is not listed as blocked")
                await asyncio.sleep(2)
            self.note("the fatal request is blocked")
            self.counts["blocked"] = 1
            await asyncio.sleep(ROUND)
            traffic.cancel()

    async def client(self, group: asyncio.TaskGroup) -> None:
        """A late call outlasts several turns, so each death takes clients of both kinds with it."""
        while True:
            self.begun += 1
            item = f"{self.begun}-late"
            group.create_task(self.abandon(item, 0) if self.begun % 2 else self.insist(item))
            await asyncio.sleep(0.5)

    async def insist(self, item: str) -> None:
        async def is_served() -> bool:
            answer = await request(
                self.servers[0].port, "POST /charges", item, f"Idempotency-Key: {item}\r\n"
            )
            return answer.status == 201

        await until(f"the response for {item}", is_served, every=1)

    async def audit(self, provider: int) -> None:
        server = self.servers[0]

        async def is_booked() -> bool:
            return len(await server.sql("SELECT 1 FROM idempotency_key WHERE status = 'in_progress'")) == 1

        await until("the other orders", is_booked, every=1)
        ledger = await self.ledger(provider)
        orders = Counter(await server.sql("SELECT item || ' ' || charge FROM orders"))
        charges = Counter(
            f"{item} ch_{key}" for item, keys in ledger.items() for key in keys if item != FATAL
        )
        if orders != charges or any(len(keys) != 1 for keys in ledger.values()):
            raise RuntimeError(f"a second charge, or no match: {(orders - charges) + (charges - orders)}")
        check = await spawn(
            self.store.idem, "--database", self.store.url, "--check", stdout=subprocess.DEVNULL
        )
        if await check.wait() != 5:
            raise RuntimeError(f"`idem --check` has ended with {check.returncode}")
        if not (alone := (self.abandoned - self.answers.keys() - {FATAL}) & ledger.keys()):
            raise RuntimeError("no other operation was left to the worker")
        self.counts.update({"orders": orders.total(), "booked without a client": len(alone)})
        self.note("the server still runs")
