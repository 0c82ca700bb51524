"""A service that moves from SQLite to Postgres half way, by the steps of docs/guides/backends.md."""

import asyncio
import json
import signal
import sqlite3
from contextlib import closing
from pathlib import Path

from client import request
from fees import BILLED, FEE
from servers import Server
from soak import CLIENTS, RETENTION, Soak
from stores import TABLES, Postgres
from system import now, run

# The operations that are open at the move, of each kind, and the answers that are asked for on both sides.
OPEN, REPLAYED = 5, 100
COUNT = f"""SELECT count(*), sum(repeat_until IS -1) FROM idempotency_key
    WHERE ended_at IS NULL AND key NOT LIKE '{FEE}%'"""


class Move(Soak):
    async def live(self) -> None:
        async with asyncio.TaskGroup() as group:
            for _ in range(CLIENTS):
                group.create_task(self.client(group))
            group.create_task(self.move())

    async def rush(self) -> None:
        """The soak of each store has the bursts."""

    def levels(self) -> str:
        return "The resources of two stores are not compared."

    async def move(self) -> None:
        await self.reach(self.operations // 2)
        await self.hold_fees()
        began, server = now(), self.servers[0]
        recent = [item for item in self.answers if item.endswith("plain")][-REPLAYED:]
        before = [await self.status(server, item) for item in recent]
        # The provider's answers get lost: a charge stays open, and a payout is in doubt.
        charges, payouts = (
            [f"moved{number}{BILLED}-{kind}" for number in range(OPEN)] for kind in ("lost", "lostpayout")
        )
        self.extra += 2 * OPEN
        doubts = [request(server.port, "POST /payouts", it, f"Idempotency-Key: {it}\r\n") for it in payouts]
        await asyncio.gather(*(self.abandon(item, 0) for item in charges), *doubts)
        self.note("kill -9 of both servers, for the move")
        await asyncio.gather(*(server.stop(signal.SIGKILL) for server in self.servers))

        old, new = self.store.folder / "old", Postgres(self.store.folder, self.store.idem)
        old.mkdir()
        for file in self.store.folder.glob("shop.db*"):
            file.rename(old / file.name)
        (self.store.folder / "shop.db").mkdir()
        new.name = "moved"
        await new.create()
        await new.command("migrate")
        await run(new.idem, "copy", f"sqlite://{old}/shop.db", new.url)
        await self.copy_own_tables(old / "shop.db", new)
        self.store = new
        for each in self.servers:
            each.command[1] = new.url
        await asyncio.gather(*(each.start() for each in self.servers))
        self.note("the service runs on Postgres")

        after = [await self.status(server, item) for item in recent]
        if after != before and now() - began < RETENTION / 2:
            raise RuntimeError(f"the answers differ after the move: {set(before) ^ set(after)}")
        for item in recent if now() - began < RETENTION / 2 else []:
            answer = await self.ask("/charges", item, f"Idempotency-Key: {item}\r\n", 0)
            self.answers[item].add(json.loads(answer.text))
            self.counts["replays of moved answers"] += answer.is_replay
        for item in payouts:
            answer = await self.ask("/payouts", item, f"Idempotency-Key: {item}\r\n", 0)
            self.answers[item].add(json.loads(answer.text))

    @staticmethod
    async def status(server: Server, item: str) -> str:
        return (await request(server.port, "GET /keys", None, f"Idempotency-Key: {item}\r\n")).text

    async def copy_own_tables(self, file: Path, to: Postgres) -> None:
        with closing(sqlite3.connect(file)) as source:
            [left, doubts] = source.execute(COUNT).fetchone()
            self.counts.update({"open at the move": left, "of them in doubt": doubts or 0})
            if not doubts or left <= doubts:
                raise RuntimeError(f"the move met {left} open operations, of which {doubts} were in doubt")
            # The items and charges have only letters, digits, `-` and `_`.
            lines = [f"{TABLES}; DELETE FROM account;"]
            for table in "orders", "parcels", "fees", "account":
                rows = ("\t".join(map(str, row)) for row in source.execute(f"SELECT * FROM {table}"))
                lines += [f"COPY {table} FROM STDIN;", *rows, "\\."]
        await to.script("\n".join(lines))
