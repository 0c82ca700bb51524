"""Compares what clients were told with the new primary, the provider and the broker."""

import asyncio
import json
from collections import Counter, defaultdict

from service import Operation, Service

NEVER = ("charged twice", "answered without a charge", "rows twice", "events under two ids", "given up")
LOSSES = ("answers lost", "orders lost", "events lost", "keyed charges in doubt")


class Audit:
    def __init__(self, service: Service) -> None:
        self.service, self.cluster = service, service.cluster
        self.found: dict[str, set[str]] = defaultdict(set)

    def note(self, finding: str, item: str, holds: object) -> None:
        if holds:
            self.found[finding].add(item)

    def violations(self) -> list[str]:
        forbidden = NEVER + LOSSES if self.cluster.is_synchronous else NEVER
        found = ((name, self.found[name]) for name in forbidden)
        return [f"{len(items)} {name}, such as {min(items)}" for name, items in found if items]

    async def round(self, operations: list[Operation]) -> None:
        """Checks the rows of all operations so far, and sends these once more."""
        # The rows come first, because a repeated request would write a lost one again.
        await self.rows()
        if not self.found["given up"]:
            waiting = (each for each in operations if each.acknowledged and each.route != "consume")

            async def repeat() -> None:
                for operation in waiting:
                    first, again = operation.acknowledged, await self.service.ask(operation)
                    is_kept = first and again.is_replay and again.text == first.text
                    self.note("answers lost", operation.item, not is_kept)
                    self.note("in doubt", operation.item, again.text == "in-doubt")

            await asyncio.gather(*(repeat() for _ in range(32)))
        await self.ledger()

    async def rows(self) -> set[str]:
        """Returns the items that have an order."""
        ended = [each for each in self.service.operations if each.ended]
        sql = self.cluster.primary.sql
        orders = dict(line.split("|") for line in (await sql("SELECT id, item FROM orders")).split())
        rows = Counter([*orders.values(), *(await sql("SELECT event FROM parcels")).split()])
        completed = set((await sql("SELECT key FROM idempotency_key WHERE status = 'completed'")).split())
        for operation in ended:
            item, answer = operation.item, operation.acknowledged
            self.note("given up", item, not answer and not operation.is_in_doubt)
            self.note("in doubt", item, operation.is_in_doubt)
            self.note("rows twice", item, rows[item] > 1)
            self.note("answers lost", item, answer and operation.route != "consume" and item not in completed)
            if operation.route == "charges":
                self.note("orders lost", item, answer and orders.get(json.loads(answer.text)) != item)
                self.note("keyed charges in doubt", item, operation.is_in_doubt)
            elif operation.route == "consume":
                self.note("events lost", item, answer and not rows[item])
        return set(orders.values())

    async def ledger(self) -> None:
        answered = [it.item for it in self.service.operations if it.acknowledged and it.route != "consume"]
        await self.service.flush()
        calls = self.service.said["charged"]
        for item in answered:
            self.note("answered without a charge", item, item not in calls)
        for item, keys in calls.items():
            self.note("charged twice", item, keys.count("none") + len(set(keys) - {"none"}) > 1)
        for item, ids in self.service.said["published"].items():
            self.note("events under two ids", item, len(set(ids)) > 1)

    async def finish(self) -> None:
        """Each order has to reach the consumer."""
        unsent = "SELECT FROM idempotency_key_outbox WHERE published_at IS NULL"
        await self.cluster.primary.has(f"WHERE NOT EXISTS ({unsent})")
        await self.ledger()
        await self.service.drain()
        for item in await self.rows():
            self.note("events lost", item, item not in self.service.said["published"])
