"""The service of orders.rs in a storm, in which its second provider refuses calls.

In the end each order has to be delivered and charged once, or refused and refunded once, or listed for an operator.
Only an order whose client has left before any charge may be none of these.
"""

import json
import random
import subprocess
import tempfile
from collections import Counter, defaultdict

from weather import Answer, Fake, Service, judge

DELIVERED: tuple[int, list[str], list[str]] = (201, ["/charges", "/machines"], ["delivered"])
REFUNDED: tuple[int, list[str], list[str]] = (410, ["/charges", "/refunds"], ["refunded"])


class Providers(Fake):
    """A bank that acts once for each key, and a cloud that does so only for the orders with an even number."""

    def do_POST(self) -> None:
        order: str = self.body().decode()
        luck: float = random.random()
        if self.path == "/machines" and service.is_outage():
            return self.reply(504 if luck < 0.005 else 429, {})
        key: str = self.headers["idempotency-key"]
        if key not in keys or (self.path == "/machines" and int(order[-1]) % 2):
            keys.add(key)
            ledger[order].append(self.path)
        if luck < 0.01:
            service.restart()
        self.reply(504 if luck < 0.05 else 200, {})


def buy(order: str) -> Answer | None:
    """Some clients leave, and others poll so often that the worker never gets their order."""
    return service.buy(order, random.choice([[0], [0, 5, 20], [0, *[20] * 30]]), (201, 410))


def listed() -> set[str]:
    """Returns the orders that `idem doubts` shows as in doubt or stopped, which only an operator ends."""
    lines: list[dict[str, str]] = json.loads(subprocess.check_output(service.idem("doubts", "--json")))
    return {line["reference"] for line in lines if line["state"] == "in_doubt" or line["stopped"]}


def audit(heard: dict[str, Answer | None]) -> dict[str, bool]:
    stored: dict[str, Answer | None] = {order: service.pay(order) for order in service.keys("completed")}
    for_operator: set[str] = listed()
    fates: Counter[str] = Counter()
    for order, answer in heard.items():
        rows: list[str] = service.column(f"SELECT state FROM orders WHERE id = '{order}'")
        books: tuple[int | None, list[str], list[str]] = (stored.get(order, [None])[0], ledger[order], rows)
        if books in (DELIVERED, REFUNDED):
            fates[f"{rows[0]} {'while the client polled' if answer else 'after the client had left'}"] += 1
        elif order in for_operator and ledger[order] in (["/charges"], DELIVERED[1]) and not rows:
            fates["listed for an operator"] += 1
        elif books == (None, [], []):
            fates["never begun"] += 1
        else:
            fates["wrong"] += 1
            print(order, books)
    print(
        f"{len(heard)} orders, {service.kills} kills:",
        ", ".join(f"{n} {it}" for it, n in sorted(fates.items())),
    )
    return {
        "each order is delivered and charged once, refunded once, or listed": not fates["wrong"],
        "each final response is stored": all(stored.get(order) == it for order, it in heard.items() if it),
        "a retry has refunded some orders": bool(fates["refunded while the client polled"]),
        "the worker has refunded some orders": bool(fates["refunded after the client had left"]),
        "the worker has delivered some orders": bool(fates["delivered after the client had left"]),
    }


keys: set[str] = set()
ledger: defaultdict[str, list[str]] = defaultdict(list)  # what the providers have done for each order
with tempfile.TemporaryDirectory() as temporary:
    service: Service = Service(temporary, "/orders", Providers)
    try:
        service.restart()
        answers: dict[str, Answer | None] = service.storm(buy)
        service.wait_while(lambda: service.keys("in_progress") - listed())
        judge(audit(answers))
    finally:
        service.kill()
