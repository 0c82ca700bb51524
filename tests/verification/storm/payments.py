"""The tutorial's service in a storm.

In the end the provider's ledger has to equal the rows, no request with a stored refusal may be charged, and no unpaid
order may stay reserved.
"""

import json
import random
import subprocess
import tempfile
from collections import Counter

from weather import OUTAGE_FROM, OUTAGE_UNTIL, Answer, Fake, Service, judge

GIVEN_UP: bytes = b"The provider was unavailable"


class Provider(Fake):
    """Charges once for each key. The card is the name of the order."""

    def do_POST(self) -> None:
        body: bytes = self.body()
        if self.path != "/charges":
            return self.reply(200, {})
        luck: float = random.random()
        if service.is_outage():
            return self.reply(504 if luck < 0.02 else 429, {})
        order: str = json.loads(body)["card"]
        if order.endswith("7"):
            return self.reply(402, {})
        key: str = self.headers["idempotency-key"]
        ledger[key] = order
        if luck < 0.03:
            service.restart()
        self.reply(504 if luck < 0.15 else 200, {"id": key, "status": "succeeded"})

    def do_GET(self) -> None:
        key: str = self.path.rsplit("/", 1)[1]
        found: list[dict[str, str]] = [{"id": key, "status": "succeeded"}] if key in ledger else []
        self.reply(429 if service.is_outage() else 200, found)


def buy(order: str) -> Answer | None:
    """Most clients leave after a few tries, and some try again after the outage."""
    pauses: list[int] = random.choice([[0], [0, 5], [0, 5, 20], [0, 5, 20], [0, OUTAGE_UNTIL - OUTAGE_FROM]])
    return service.buy(order, pauses, (201, 402))


def audit(heard: dict[str, Answer | None]) -> dict[str, bool]:
    charges: Counter[str] = Counter(ledger.values())
    stored: dict[str, Answer | None] = {order: service.pay(order) for order in service.keys("completed")}
    paid: set[str] = {order for order, answer in stored.items() if answer and answer[0] == 201}
    given_up: list[str] = [order for order, answer in stored.items() if answer and GIVEN_UP in answer[1]]
    late: list[str] = [order for order in paid if heard[order] is None]
    unfinished: set[str] = service.keys("in_progress")
    print(f"{len(heard)} requests, {service.kills} kills, {len(ledger)} charges, {len(late)} of them after")
    print(f"the client had left, {len(given_up)} requests given up, {len(unfinished)} still open")
    return {
        "the ledger equals the rows": sorted(ledger) == sorted(service.column("SELECT id FROM payments")),
        "exactly the orders with a 201 are charged, once each": charges == Counter(paid),
        "only paid orders are reserved": set(service.column("SELECT id FROM orders")) == paid,
        "each final response is stored": all(stored.get(order) == it for order, it in heard.items() if it),
        "the worker has given up some requests, and paid others": bool(given_up and late),
        "nobody has to act": not subprocess.call(service.idem("--check", "--overdue=0s")),
    }


ledger: dict[str, str] = {}  # the order of each provider key
with tempfile.TemporaryDirectory() as temporary:
    service: Service = Service(temporary, "/v1/payments", Provider)
    try:
        service.restart()
        answers: dict[str, Answer | None] = service.storm(buy)
        busy: str = "SELECT 1 FROM idempotency_key WHERE status = 'in_progress' UNION ALL "
        busy += "SELECT 1 FROM idempotency_key_outbox WHERE published_at IS NULL"
        service.wait_while(lambda: service.column(busy))
        judge(audit(answers))
    finally:
        service.kill()
