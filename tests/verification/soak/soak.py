"""One seed on one store: clients, chores and faults, and the audit at the end."""

import asyncio
import itertools
import json
import signal
import statistics
from collections import Counter, defaultdict, deque
from collections.abc import Coroutine
from contextlib import closing
from pathlib import Path
from random import Random

from client import Answer, request
from fees import BILLED, FEE, audit_fees, billing
from losses import audit, check_nothing_is_lost, plant_losses
from servers import Server
from stores import PAGE, TABLES, TOUCH, Chore, Postgres, Sqlite
from system import HOST, PATIENCE, now, run, until

CLIENTS, KEPT, CONSUMERS, SAMPLES = 16, 4, 2, 40
KINDS = ["plain", "busy", "priced", "payout", "lost", "regretted"]
RETENTION = 30  # seconds
BURST, LOCK = 1000, 30  # requests at once, and seconds for which the account's row is locked
# The accounts of a burst. Only the noisy one exceeds its 64 runs on each server.
ACCOUNTS = ["noisy", "noisy", *(f"branch{number}" for number in range(8))]
HELD = 5  # jobs that are half done at a move, and at each change of the keyring
STRANDED = 20  # requests that are abandoned just before the rollback
# What a resource may gain, beside a quarter, and still count as level: pools fill, and buffers have steps.
SLACK = {"MB of memory": 8, "open files": 24, "connections": 16, "MB of log": 64}


class Soak:
    def __init__(self, store: Sqlite | Postgres, program: Path, seed: int, operations: int) -> None:
        self.store, self.program, self.seed, self.operations = store, program, seed, operations
        self.begun: int = 0
        self.extra: int = 0  # keys beside those of the clients
        self.began_at: float = now()
        self.servers: list[Server] = []
        self.provider_port: int = 0
        self.events: deque[str] = deque(maxlen=25)
        self.counts: Counter[str] = Counter()
        self.answers: dict[str, set[str]] = defaultdict(set)
        self.outlived: set[str] = set()  # asked for after its retention, which promises nothing
        self.interrupted: set[str] = set()
        self.abandoned: set[str] = set()  # sent once, whatever the answer
        self.refused: set[str] = set()  # and told that nothing was done
        self.cancelled: set[str] = set()
        self.is_rushed: bool = False  # the consumers pause, since they accept no failure without a kill
        self.samples: dict[str, list[float]] = defaultdict(list)
        self.messages: asyncio.Queue[tuple[str, str]] = asyncio.Queue()

    def note(self, event: str) -> None:
        self.events.append(f"  {now() - self.began_at:7.1f} s, operation {self.begun:6}: {event}")

    def story(self) -> str:
        lines = list(self.events)
        for server in self.servers:
            said = [line for line in server.log.read_text().splitlines() if " INFO " not in line]
            lines += [f"  {server.log.stem}: {line[:400]}" for line in said[-5:]]
        return "\n".join(lines)

    async def run(self) -> str:
        await self.store.create()
        provider = Server(self.store.folder / "provider.log", [self.program], self.published)
        try:
            await provider.start()
            self.provider_port = provider.port
            command = [self.program, self.store.url, provider.port, RETENTION]
            for name in "steady", "restarted":
                self.servers.append(Server(self.store.folder / f"{name}.log", command, self.published))
                await self.servers[-1].start()
            await self.servers[0].sql(TABLES)
            async with asyncio.TaskGroup() as group:
                consumers = [group.create_task(self.consume(number)) for number in range(CONSUMERS)]
                await self.live()
                seconds = now() - self.began_at
                await self.rush()
                await self.audit(provider.port)
                for consumer in consumers:
                    consumer.cancel()
            await self.check_quiet()
            await self.find_losses()
        finally:
            for server in *self.servers, provider:
                await server.stop(signal.SIGKILL)
        counts = ", ".join(f"{count} {name}" for name, count in sorted(self.counts.items()))
        return f"{self.operations} operations in {seconds:.0f} s\n  {counts}\n  {self.levels()}"

    async def live(self) -> None:
        steady, restarted = self.servers
        async with asyncio.TaskGroup() as group:
            for _ in range(CLIENTS):
                group.create_task(self.client(group))
            group.create_task(self.poll(steady))
            group.create_task(self.sample(steady))
            group.create_task(self.repeat({"erase": lambda: self.erase(steady)}))
            for name, chore in self.store.chores(steady).items():
                group.create_task(self.repeat({name: chore}))
            faults: dict[str, Chore] = {"kill -9": lambda: restarted.restart(signal.SIGKILL)}
            group.create_task(self.repeat(faults | {"SIGTERM": lambda: self.deploy(restarted)}))
        # The audit reads what is left when no process had the chance to finish anything.
        await self.roll_back(steady.command)

    async def roll_back(self, command: list[object]) -> None:
        """A release that does not wrap `/charges` gets no charges. It runs alone, or other workers would win."""
        old = Server(self.store.folder / "rolled-back.log", command, self.published)
        old.environment = {"SOAK_ROLLED_BACK": "1"}
        self.extra += STRANDED
        items = [f"stranded{number}{billing(number)}-lost" for number in range(STRANDED)]
        await asyncio.gather(*(self.abandon(item, number) for number, item in enumerate(items)))
        self.note("kill -9 of both servers, and the rollback")
        await asyncio.gather(*(server.stop(signal.SIGKILL) for server in self.servers))
        try:
            await old.start()
            await self.check_left_alone(old)
            await asyncio.gather(*(server.start() for server in self.servers))
            await old.stop(signal.SIGTERM)
        finally:
            await old.stop(signal.SIGKILL)

    async def check_left_alone(self, old: Server) -> None:
        """The worker of that release warns once, and neither runs nor blocks the stranded requests."""
        query = "SELECT key FROM idempotency_key WHERE key LIKE 'stranded%' AND status = 'in_progress'"
        stranded = set(await old.sql(query))
        item = "rolledback-lostpayout"
        self.extra += 1

        async def is_reconciled() -> bool:
            answer = await request(old.port, "POST /payouts", item, f"Idempotency-Key: {item}\r\n")
            if answer.status == 201:
                self.answers[item].add(json.loads(answer.text))
            return answer.status == 201

        # This payout is in doubt after all of them, so the pass that settles it has met them too.
        await until("the rolled-back release to settle a payout", is_reconciled, every=0.5)
        left = set(await old.sql(query))
        if not stranded or left != stranded:
            raise RuntimeError(f"the rolled-back release has left {len(left)} of {len(stranded)} requests")
        report = await self.store.report()
        # A charge is in doubt once the provider's window is over.
        if report["blocked"] or report["abandoned"] + report["in_doubt"] < len(stranded):
            raise RuntimeError(f"{len(stranded)} requests are stranded, and `idem` reports {report}")
        warnings = [line for line in old.log.read_text().splitlines() if "this worker cannot finish" in line]
        if len(warnings) != 1 or "POST /charges" not in warnings[0]:
            raise RuntimeError(f"the rolled-back release has these warnings about its routes: {warnings}")
        self.counts["met by the rolled-back release"] = len(stranded)

    async def deploy(self, server: Server) -> None:
        """Restarts a server that has a slow order, beside clients that stay on it for as long as it answers."""
        port, numbers, left = server.port, itertools.count(), list[str]()

        async def order(kind: str) -> Answer:
            item = f"kept{self.begun}x{port}x{next(numbers)}{BILLED}-{kind}"
            self.extra += 1
            answer = await request(port, "POST /charges", item, f"Idempotency-Key: {item}\r\n")
            if answer.status == 201:
                self.answers[item].add(json.loads(answer.text))
            else:
                left.append(item)
            return answer

        async def stay() -> None:
            refused = 0
            while status := (await order("plain")).status:
                refused += status != 201
                await asyncio.sleep(0.05)
            self.counts["503 of a stopping server"] += refused
            # SQLite also refuses requests while a chore has its lock.
            if refused > 1 and isinstance(self.store, Postgres):
                raise RuntimeError(f"a client on a kept connection was refused {refused} times")

        async with asyncio.TaskGroup() as group:
            for client in order("slow"), *(stay() for _ in range(KEPT)):
                group.create_task(client)
            await asyncio.sleep(0.5)
            await server.stop(signal.SIGTERM)
        await server.start()
        for item in left:
            answer = await self.ask("/charges", item, f"Idempotency-Key: {item}\r\n", 0)
            self.answers[item].add(json.loads(answer.text))

    async def hold_fees(self) -> None:
        """Queues jobs that charge their fee, and that only the successors of these servers can book."""
        prefix = f"held{self.extra}x"
        self.extra += HELD
        for server in self.servers:
            if (answer := await request(server.port, "POST /hold", prefix)).status != 200:
                raise RuntimeError(f"{server.log.stem} does not hold the fees: {answer}")
        for number in range(HELD):
            item = f"{prefix}{number}{BILLED}"
            answer = await self.ask("/charges", item, f"Idempotency-Key: {item}\r\n", number)
            self.answers[item].add(json.loads(answer.text))

        async def are_charged() -> bool:
            ledger = await self.ledger(self.provider_port)
            return sum(name.startswith(FEE + prefix) for name in ledger) == HELD

        await until("the charges of the held jobs", are_charged, every=0.2)
        self.counts["jobs held for the next process"] += HELD

    async def rush(self) -> None:
        """Two bursts of clients that never retry. The second meets a locked row, and one server is killed."""
        steady, restarted = self.servers

        async def burst(name: str) -> None:
            self.note(f"the burst {name} begins")
            self.extra += BURST
            items = [f"{name}{number}{billing(number)}-busy" for number in range(BURST)]
            accounts = itertools.cycle(ACCOUNTS)
            await asyncio.gather(
                *(self.abandon(item, number // 100, next(accounts)) for number, item in enumerate(items))
            )

        async def has(rows: str) -> bool:
            return bool(await steady.sql(f"SELECT 1 FROM {rows} LIMIT 1"))

        async def is_booked() -> bool:
            # The jobs of the first burst may still run when the row is locked.
            return not await has(f"idempotency_key WHERE status = 'in_progress' AND key NOT LIKE '{FEE}%'")

        async def lock() -> None:
            await until("an order of the second burst", lambda: has("orders WHERE item LIKE 'locked%'"))
            self.note("the row is locked")
            await steady.sql(TOUCH, self.store.begin_write, LOCK * 1000)

        async def kill() -> None:
            await asyncio.sleep(LOCK / 2)
            self.note("kill -9 during the lock")
            await restarted.stop(signal.SIGKILL)

        await self.messages.join()
        self.is_rushed = True
        await burst("free")
        # While orders wait for their row, the store refuses all new ones.
        await until("the orders of the first burst", is_booked, every=0.5)
        await asyncio.gather(burst("locked"), lock(), kill())
        await restarted.start()
        await until("the orders of the second burst", is_booked, every=0.5)
        self.is_rushed = False

    async def abandon(self, item: str, turn: int, account: str = "42") -> None:
        server = self.servers[turn % 2]
        self.abandoned.add(item)
        headers = f"Idempotency-Key: {item}\r\nAccount: {account}\r\n"
        answer = await request(server.port, "POST /charges", item, headers)
        if answer.status == 201:
            self.answers[item].add(json.loads(answer.text))
        elif answer.text in ("store-unavailable", "effect-not-done"):
            self.refused.add(item)
        elif answer.status == 408:
            self.counts["cut off by the timeout layer"] += 1

    async def reach(self, number: float) -> None:
        while self.begun < number:
            await asyncio.sleep(0.02)

    async def repeat(self, chores: dict[str, Chore]) -> None:
        """Runs each chore once in each round, at a moment that the seed chooses."""
        random, span = Random(f"{self.seed} {list(chores)}"), min(self.operations // 2, 4000)
        for start in range(0, self.operations - span + 1, span):
            for number, name in sorted((start + random.randrange(span), name) for name in chores):
                await self.reach(number)
                self.note(f"{name} begins")
                await chores[name]()
                self.note(f"{name} has ended")
                self.counts[name if name in ("kill -9", "SIGTERM") else "chores"] += 1

    async def poll(self, server: Server) -> None:
        while self.begun < self.operations:
            await server.sql(PAGE, self.store.begin_read, 30)
            self.counts["short reads"] += 1

    async def sample(self, server: Server) -> None:
        for number in range(SAMPLES):
            await self.reach(self.operations * number // SAMPLES)
            own = {"MB of memory": server.megabytes(), "open files": len(server.files())}
            for name, value in (own | await self.store.resources(server)).items():
                self.samples[name].append(value)

    def levels(self) -> str:
        """Steady growth would end at 1.75 times the peak of the first half."""
        told = []
        for name, values in self.samples.items():
            peak, late = max(values[: SAMPLES // 2]), statistics.median(values[-SAMPLES // 4 :])
            if late > 1.25 * peak + SLACK[name]:
                raise RuntimeError(f"{name} do not level off: {[round(value) for value in values]}")
            told.append(f"{name} {peak:.0f} then {late:.0f}")
        return ", ".join(told)

    async def client(self, group: asyncio.TaskGroup) -> None:
        while self.begun < self.operations:
            random = Random(f"{self.seed} {self.begun}")
            [kind] = random.choices(KINDS, [62, 10, 5, 15, 3, 5])
            item = f"{self.begun}{billing(self.begun)}-{kind}"
            self.begun += 1
            operation = group.create_task(self.operate(item, random))
            # A key that a killed process holds does not stop the client's next order.
            while not operation.done() and item not in self.interrupted:
                await asyncio.wait([operation], timeout=0.5)

    async def operate(self, item: str, random: Random) -> None:
        if item.endswith("lost"):  # the provider's answer, and the client
            return await self.abandon(item, random.randrange(2))
        if item.endswith("regretted") and await self.cancel(item, random):
            return None
        began, path = now(), "/payouts" if item.endswith("payout") else "/charges"
        if path == "/payouts" and sum(item.encode()) % 2:
            path = "/transfers"
            self.counts["at-most-once effects"] += 1

        def ask() -> Coroutine[None, None, Answer]:
            return self.ask(path, item, f"Idempotency-Key: {item}\r\n", random.randrange(2))

        answers = await asyncio.gather(*(ask() for _ in range(3 if random.random() < 0.1 else 1)))
        if random.random() < 0.2:
            answers.append(await ask())
        self.answers[item] |= {json.loads(answer.text) for answer in answers}
        self.counts["replays"] += sum(answer.is_replay for answer in answers)
        if now() - began >= RETENTION:
            self.outlived.add(item)
            self.counts["outlived their retention"] += 1
        return None

    async def cancel(self, item: str, random: Random) -> bool:
        """Sends a charge to one server and its cancel to another. Returns whether the cancel has won."""
        key, turn = f"Idempotency-Key: {item}\r\n", random.randrange(2)
        server, sent = self.servers[turn], now()
        charge = asyncio.create_task(request(server.port, "POST /charges", item, key))
        await asyncio.sleep(random.random() / 50)
        answer, limit = Answer(), now() + PATIENCE
        while answer.status not in (200, 409) and now() < limit:
            turn += 1
            answer = await request(self.servers[turn % 2].port, "DELETE /keys", None, key)
            await asyncio.sleep(0.01)
        is_cancelled, charged = json.loads(answer.text)["state"] == "cancelled", await charge
        if charged.status == (201 if is_cancelled else 410):
            raise RuntimeError(f"{item}: the cancel gave {answer}, and the charge {charged}")
        if server.up_since > sent:
            self.interrupted.add(item)
        self.counts["cancelled" if is_cancelled else "cancelled too late"] += 1
        self.cancelled |= {item} if is_cancelled else set()
        return is_cancelled

    async def erase(self, server: Server) -> None:
        """Erases another account under load. Its retry must not pay again."""
        item = f"erased{self.begun}-payout"
        headers = f"Idempotency-Key: {item}\r\nAccount: {item}\r\n"
        self.answers[item].add(json.loads((await self.ask("/payouts", item, headers, 0)).text))
        self.counts["erased"] += 1
        await self.store.erase(item)
        if (answer := await request(server.port, "POST /payouts", item, headers)).text != "expired":
            raise RuntimeError(f"{item} was erased, and its retry gave {answer}")

    async def ask(self, path: str, body: object, headers: str, turn: int) -> Answer:
        """Repeats a request until it succeeds. Only a stop of its server, or a slow store, may fail it."""
        limit = now() + PATIENCE
        while now() < limit:
            turn += 1
            server, sent = self.servers[turn % 2], now()
            if server.up_since > sent:
                await asyncio.sleep(0.01)
                continue
            logged: int = server.log_size()
            answer = await request(server.port, f"POST {path}", body, headers)
            if answer.status == 201:
                return answer
            if server.up_since > sent:
                self.counts["failures during a fault"] += 1
                self.interrupted.add(str(body))
            elif answer.text == "outcome-unknown" and str(body) in self.interrupted:
                # One duplicate takes over from the stopped server, and the others are told to retry.
                self.counts["failures during a fault"] += 1
            elif answer.text == "outcome-unknown" and server.has_waited_for_store(logged):
                self.counts["unknown after a wait for the store"] += 1
            elif answer.text not in ("in-progress", "in-doubt"):
                raise RuntimeError(f"{path} {body}: {server.log.stem} had no fault, and gave {answer}")
            await asyncio.sleep(0.2)
        raise RuntimeError(f"{path} {body}: no success within {PATIENCE:.0f} s")

    def published(self, event: str, item: str) -> None:
        for _ in range(2 if Random(f"{self.seed} {item}").random() < 0.1 else 1):
            self.messages.put_nowait((event, item))

    async def consume(self, turn: int) -> None:
        while True:
            message = await self.messages.get()
            while self.is_rushed:
                await asyncio.sleep(0.1)
            await self.ask("/consume", message, "", turn)
            self.messages.task_done()

    @staticmethod
    async def ledger(provider: int) -> dict[str, list[str]]:
        reader, writer = await asyncio.open_connection(HOST, provider)
        writer.write(b"ledger\n")
        with closing(writer):
            return json.loads(await reader.read())

    async def check_quiet(self) -> None:
        """No process was frozen, and the worker has caught up."""
        for server in self.servers:
            said: str = server.log.read_text()
            for alarm in ("is held back", "has returned a result"):
                if alarm in said:
                    raise RuntimeError(f"{server.log.stem} has logged a false alarm: {alarm}")
        check: list[object] = [self.store.idem, "--database", self.store.url, "--check", "--overdue=0s"]
        await run(*check, env=self.servers[0].environment)

    async def find_losses(self) -> None:
        server = self.servers[0]
        ledger = await self.ledger(self.provider_port)
        self.counts["audited"] = await check_nothing_is_lost(self.store, server, ledger)
        booked, causes = await plant_losses(self.servers)
        report = await audit(self.store, server, await self.ledger(self.provider_port), "charge", booked)
        if {finding["id"]: finding["cause"] for finding in report["findings"]} != causes:
            raise RuntimeError(f"the losses {causes} were planted, and the audit has found {report}")
        self.counts["planted losses"] = len(causes)

    async def audit(self, provider: int) -> None:
        self.note("the audit begins")
        server = self.servers[0]

        async def is_empty(table: str) -> bool:
            if dead := await server.sql("SELECT error FROM idempotency_key_outbox WHERE dead_at IS NOT NULL"):
                raise RuntimeError(f"{len(dead)} messages are dead letters, such as: {dead[0]}")
            return not await server.sql(f"SELECT 1 FROM {table} LIMIT 1")

        # The keys of jobs outlast the run.
        for table in "idempotency_key_outbox", f"idempotency_key WHERE key NOT LIKE '{FEE}%'":
            await until(f"the sweep of {table}", lambda table=table: is_empty(table), every=0.5)
        await self.messages.join()
        # An operation that has ended meanwhile may have left a message.
        await until("the last messages", lambda: is_empty("idempotency_key_outbox"), every=0.5)
        ledger = await self.ledger(provider)
        self.counts["jobs"] = await audit_fees(server, ledger)
        ledger = {item: keys for item, keys in ledger.items() if not item.startswith(FEE)}
        orders = Counter(await server.sql("SELECT item || ' ' || charge FROM orders"))
        parcels = Counter(await server.sql("SELECT item FROM parcels"))
        for item in self.answers.keys() - self.outlived:
            keys = ledger.get(item, [])
            charge, rows = f"ch_{''.join(keys)}", int(not item.endswith("payout"))
            found = len(keys), orders[f"{item} {charge}"], parcels[item], self.answers[item]
            if found != (1, rows, rows, {"confidential " * rows + charge}):
                raise RuntimeError(f"{item} has these charges, orders, parcels and answers: {found}")
        for item in self.abandoned - self.answers.keys():
            keys = ledger.get(item, [])
            found = len(keys), orders[f"{item} ch_{''.join(keys)}"], parcels[item]
            if found not in ([(0, 0, 0)] if item in self.refused else [(0, 0, 0), (1, 1, 1)]):
                raise RuntimeError(f"{item}, abandoned, has these charges, orders and parcels: {found}")
            self.counts["booked without a client" if keys else "abandoned before the charge"] += 1
        if charged := self.cancelled & ledger.keys():
            raise RuntimeError(f"these were cancelled and charged: {charged}")
        charges = sum(len(keys) for item, keys in ledger.items() if not item.endswith("payout"))
        asked = len(self.answers.keys() | self.abandoned | self.cancelled)
        if (
            asked != self.operations + self.extra + self.counts["erased"]
            or not charges == orders.total() == parcels.total()
        ):
            raise RuntimeError(
                f"{asked} items, {charges} charges, {orders.total()} orders, {parcels.total()} parcels"
            )
        if not self.counts["booked without a client"]:
            raise RuntimeError("no operation was left to the worker")
        if len(self.outlived) > self.operations // 100:
            raise RuntimeError(f"{len(self.outlived)} operations took longer than their retention")
        self.counts["orders"] = orders.total()
        await self.store.check_idle(orders.total())
