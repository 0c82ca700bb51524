"""The ways in which a primary is lost. Each begins under load, and a promotion follows it."""

import asyncio
import signal
from dataclasses import dataclass
from random import Random

from cluster import WAITING, Cluster
from patroni import Patroni
from pooler import Pooled
from service import ROUTES, SERVERS, Operation, Service
from system import end, until

COMMITS = [
    ("once", "mark"),
    ("once", "result"),
    ("charges", "mark"),
    ("charges", "result"),
    ("charges", "commit"),
    ("consume", "commit"),
]
IN_TRANSACTION = [("charges", "insert"), ("charges", "emit"), ("charges", "commit"), ("consume", "commit")]


@dataclass
class Faults:
    cluster: Cluster
    service: Service
    random: Random

    async def kill(self) -> None:
        await self.cluster.primary.kill()

    async def freeze(self) -> None:
        await self.cluster.primary.signal(signal.SIGSTOP)

    async def silence(self) -> None:
        """No packet tells the service that its connections are dead."""
        if self.cluster.has_proxy:
            self.cluster.front.silence()
            self.cluster.primary.is_cut_off = True
        else:
            await self.freeze()

    async def wedge(self) -> None:
        """Silence, while transactions fill the pools."""
        await self._hold(self.random.choices(IN_TRANSACTION, k=self.service.pool + 8), self.service.pool)
        await asyncio.sleep(1)
        await self.silence()
        await self._release()

    async def refill(self) -> None:
        """A service seems healthy on a few connections. This needs those that a wedge has taken."""
        await self._hold([("charges", "insert")] * (self.service.pool * 2 // 3))
        await self._release()
        await self.service.drain()

    async def absent(self) -> None:
        """The standby is away for several of the store's time limits, and nobody steps in."""
        self.cluster.wal.silence()
        for _ in range(self.random.randint(36, 44)):
            for server in SERVERS:
                self.service.begin(self.random.choice(ROUTES), server)
            await asyncio.sleep(0.5)
        await self.kill()

    async def cancel(self) -> None:
        await self._end_waits("pg_cancel_backend")

    async def terminate(self) -> None:
        await self._end_waits("pg_terminate_backend")

    async def pause_cancel(self) -> None:
        await self._pause("pg_cancel_backend")

    async def pause_terminate(self) -> None:
        await self._pause("pg_terminate_backend")

    async def restart(self) -> None:
        """A restart makes the commits visible that waited for the standby."""
        aimed = await self._unreplicated()
        await end(self.cluster.primary.process, self.random.choice([signal.SIGINT, signal.SIGQUIT]))
        await self.cluster.primary.start()
        await self._ask_again_and_kill(aimed)

    async def backlog(self) -> None:
        """Many clients wait at the promotion, and behind the proxy a round trip then takes 100 ms."""
        await self.kill()
        self.cluster.front.delay = 0.1
        for _ in range(150):
            for server in SERVERS:
                self.service.begin(self.random.choice(["charges", "once"]), server)
            await asyncio.sleep(0.02)

    async def lag(self) -> None:
        """An asynchronous standby lacks some operations, and has only the first writes of others."""
        aimed = await self._hold(COMMITS)
        await self.cluster.caught_up()
        self.cluster.wal.silence()
        await self._release()
        aimed += [self.service.begin(route, 0)[0] for route in ("charges", "once")]
        await until("answers that the standby lacks", lambda: all(each.ended for each in aimed))
        await asyncio.sleep(self.random.uniform(0, 1))
        await self.kill()

    async def switchover(self) -> None:
        assert isinstance(self.cluster, Patroni)
        self.service.tasks.create_task(self.cluster.switch_over())

    async def kill_host(self) -> None:
        assert isinstance(self.cluster, Patroni)
        await self.cluster.lose_agent()
        await self.kill()

    async def freeze_host(self) -> None:
        assert isinstance(self.cluster, Patroni)
        await self.cluster.lose_agent()
        await self.freeze()

    async def _hold(self, writes: list[tuple[str, str]], at_least: int | None = None) -> list[Operation]:
        """Begins an operation on each server for each write, and returns when they stand before it."""
        await self.service.tell("hold", True)
        begin, held = self.service.begin, self.service.said["held"]
        aimed = [begin(route, server, f"-{write}")[0] for route, write in writes for server in SERVERS]
        wanted = at_least or len(aimed)

        def is_ready() -> bool:
            return sum(each.item in held or each.is_in_doubt for each in aimed) >= wanted

        await until(f"{wanted} requests to reach their writes at the same time", is_ready)
        return aimed

    async def _release(self) -> None:
        await self.service.tell("hold", False)

    async def _unreplicated(self) -> list[Operation]:
        aimed = await self._hold(COMMITS)
        self.cluster.wal.silence()
        await self._release()
        await self.cluster.primary.has(WAITING)
        await asyncio.sleep(0.3)
        return aimed

    async def _pause(self, function: str) -> None:
        """The old primary lives until the pooler has switched, and its waits are ended during the pause."""
        assert isinstance(self.cluster, Pooled)
        self.cluster.ends_waits = function
        for operation in await self._unreplicated():
            self.service.tasks.create_task(self.service.attempt(operation))

    async def _end_waits(self, function: str) -> None:
        """Several times, as a watchdog does. This also hits a write that is to confirm an earlier one."""
        aimed = await self._unreplicated()
        for _ in range(self.random.randint(3, 6)):
            await self.cluster.primary.sql(f"SELECT {function}(pid) {WAITING}")
            await asyncio.sleep(0.2)
        await self._ask_again_and_kill(aimed)

    async def _ask_again_and_kill(self, aimed: list[Operation]) -> None:
        """The other server sees the rows too, and does not know that their commits were cut short."""
        duplicates = [self.service.tasks.create_task(self.service.attempt(each)) for each in aimed]
        await asyncio.wait(duplicates, timeout=2)
        await self.kill()
