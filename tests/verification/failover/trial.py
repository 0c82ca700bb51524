"""One cluster and its service, through a list of faults."""

import asyncio
import os
from collections import Counter
from pathlib import Path
from random import Random

from audit import Audit
from cluster import Cluster
from faults import Faults
from service import ROUTES, SERVERS, Operation, Service
from system import PATIENCE, now

CLIENTS = 16
MIX = ("charges", "once", "once")
PROBE_EVERY = 0.5
GOOD_PROBES = 3
# The connections that the store may open beside its pool for its own checks, as docs/guides/postgres.md promises.
BESIDE_POOL: int = 3
# One cluster under load keeps two cores busy. More would only slow down those that recover meanwhile.
LOADING = asyncio.Semaphore(max(1, (os.cpu_count() or 1) // 2))


class Trial:
    def __init__(self, cluster: Cluster, faults: list[str], operations: int, seed: int) -> None:
        self.name, self.cluster, self.faults = cluster.folder.name, cluster, faults
        self.operations, self.seed = operations, seed
        self.tasks = asyncio.TaskGroup()
        self.service = Service(cluster, self.tasks)
        self.audit = Audit(self.service)
        self.backends: Counter[str] = Counter()
        self.recoveries: list[tuple[str, float]] = []
        self.errors: list[str] = []

    def violations(self) -> list[str]:
        found = self.errors + self.audit.violations()
        pool = self.service.pool
        for kind, limit in ("lasting", pool), ("cut off", pool + BESIDE_POOL):
            if self.backends[kind] > limit:
                found.append(f"{self.backends[kind]} {kind} backends from a pool of {pool}")
        return found

    async def run(self, program: Path) -> None:
        try:
            async with self.tasks:
                await self.cluster.start()
                await self.service.start(program)
                nodes = self.cluster.nodes
                counters = [self.tasks.create_task(node.count_backends(self.backends)) for node in nodes]
                await self.rounds()
                await self.service.stop()
                for task in *counters, *self.service.open:
                    task.cancel()
        except* (RuntimeError, OSError) as failed:
            self.errors += map(repr, failed.exceptions)
        finally:
            await self.service.stop()
            await self.cluster.stop()
        print(f"{self.name}: {'; '.join(self.violations()) or 'passed'}")

    async def rounds(self) -> None:
        for number, fault in enumerate(self.faults):
            await self.round(fault, Random(f"{self.seed} {self.name} {number}"))
            if self.errors or self.audit.violations():
                return
        await self.audit.finish()
        if not self.backends["lasting"]:
            self.errors.append("no backend was counted")
        if "lag" in self.faults and not self.audit.found["answers lost"]:
            self.errors.append("the audit did not notice what the standby lacked")

    async def round(self, fault: str, random: Random) -> None:
        service, first = self.service, len(self.service.operations)
        await self.cluster.repair()
        planned = [(random.choice(MIX), random.choice(SERVERS)) for _ in range(self.operations)]
        left_at_fault = random.randint(CLIENTS, 4 * CLIENTS)

        async def client() -> None:
            while planned:
                operation, task = service.begin(*planned.pop())
                await task
                if not operation.acknowledged and not operation.is_in_doubt:
                    return

        async with LOADING:
            # More clients share more statements, which makes a long round cheaper.
            clients = [self.tasks.create_task(client()) for _ in range(max(CLIENTS, self.operations // 11))]
            while len(planned) > left_at_fault and not all(each.done() for each in clients):
                await asyncio.sleep(0.02)
        exposed = max(first, len(service.operations) - 3 * CLIENTS)
        faults = Faults(self.cluster, service, random)
        await getattr(faults, fault)()
        await self.cluster.promote()
        promoted = now()
        interrupted = service.operations[first:]
        recovery = await self.probe() - promoted
        await asyncio.wait(clients)
        await service.drain()
        self.cluster.front.delay = 0
        if fault == "wedge":
            await faults.refill()
        await self.audit.round(service.operations[exposed:])
        self.recoveries.append((fault, recovery))
        last = max(promoted, *(operation.ended or 0 for operation in interrupted)) - promoted
        print(f"{self.name}, {fault}: full service after {recovery:.1f} s, last retry after {last:.1f} s")

    async def probe(self) -> float:
        """Sends probes, each a new request for each route and server, until several in a row have succeeded
        at their first attempt and none has failed since. Returns when the first of those was answered."""
        probes: list[list[Operation]] = []
        start, limit = 0, now() + PATIENCE
        while now() < limit:
            unanswered = sum(not all(each.ended for each in probe) for probe in probes)
            probes.append([self.service.begin(route, at)[0] for route in ROUTES for at in SERVERS])
            # They back off, since a fixed rate would overload a slow machine.
            await asyncio.sleep(PROBE_EVERY * 1.1**unanswered)
            while any(each.failures for probe in probes[start:] for each in probe):
                start += 1
            good = probes[start : start + GOOD_PROBES]
            if len(good) == GOOD_PROBES and all(each.ended for probe in good for each in probe):
                return max(each.ended or 0 for each in good[0])
        raise RuntimeError(f"the service was not back {PATIENCE:.0f} s after the promotion")
