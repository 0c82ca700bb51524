"""`idem audit` on the provider's ledger: it finds nothing after a soak, and then the losses that are planted."""

import json
import signal
import uuid
import zlib
from typing import Any

from client import request
from fees import FEE
from servers import Server
from stores import Store
from system import run

# The table that books the calls of each effect.
BOOKS: dict[str, str] = {"charge": "orders", "fee": "fees"}


def cents(item: str) -> int:
    """Each item has a price of its own, so a charge that is booked for another item has another amount."""
    return 1 + zlib.crc32(item.removeprefix(FEE).encode()) % 10_000_000


async def books(server: Server, table: str) -> list[str]:
    """Returns the lines of `--booked`."""
    rows: list[str] = await server.sql(f"SELECT charge || ' ' || item FROM {table}")
    return [f"{charge}|{cents(item) / 100}|EUR" for charge, item in (row.split(" ", 1) for row in rows)]


async def audit(
    store: Store, server: Server, ledger: dict[str, list[str]], effect: str, booked: list[str]
) -> dict[str, Any]:
    """Payouts are left out, since the provider gives them no ids."""
    items = [it for it in ledger if it.startswith(FEE) == (effect == "fee") and not it.endswith("payout")]
    export = store.folder / "export.csv"
    rows: list[str] = [
        f'ch_{key},{key},"{cents(item) / 100:,.2f}",eur\n' for item in items for key in ledger[item]
    ]
    export.write_text("id,key,amount,currency\n" + "".join(rows))
    lines = store.folder / "booked.txt"
    lines.write_text("\n".join(booked))
    flags: list[object] = ["--id-column=id", "--key-column=key", "--effect", effect, "--booked", lines]
    flags += ["--amount-column=amount", "--currency-column=currency"]
    # The planted losses are among the paid ids, so every booked id has a row.
    expected = store.folder / "expected.txt"
    expected.write_text("\n".join(line.partition("|")[0] for line in booked))
    flags += ["--expect", expected]
    command: list[object] = [store.idem, "--database", store.url, "--json", "audit", export, *flags]
    return json.loads(await run(*command, check=False, env=server.environment))


async def check_nothing_is_lost(store: Store, server: Server, ledger: dict[str, list[str]]) -> int:
    """Returns the number of audited payments."""
    audited: int = 0
    for effect, table in BOOKS.items():
        booked = await books(server, table)
        report = await audit(store, server, ledger, effect, booked)
        if report["findings"] or report["open"] or report["unreadable"] or report["paid"] != len(booked):
            raise RuntimeError(f"the audit of {len(booked)} {table} has this result: {report}")
        audited += report["paid"]
    return audited


async def plant_losses(servers: list[Server]) -> tuple[list[str], dict[str, str]]:
    """Returns the booked charges, and the cause for each lost one. Stops the servers, so that nothing is swept."""
    server: Server = servers[0]

    async def charge(item: str, key: str, account: str) -> str:
        headers = f"Idempotency-Key: {key}\r\nAccount: {account}\r\n"
        answer = await request(server.port, "POST /charges", item, headers)
        if answer.status != 201:
            raise RuntimeError(f"the charge of {item} gave {answer}")
        return json.loads(answer.text).split()[-1]

    causes: dict[str, str] = {}
    causes[await charge("rowless", "rowless", "42")] = "succeeded"
    causes[await charge("forgotten", "forgotten", "42")] = "no_record"
    causes[await charge("mistaken", "mistaken", "42")] = "other_amount"
    await server.sql("UPDATE orders SET item = 'another' WHERE item = 'mistaken'")
    key = str(uuid.uuid4())
    await charge("renamed", key, "Customer")
    causes[await charge("renamed", key, "customer")] = "other_scope"
    await server.sql("DELETE FROM orders WHERE item IN ('rowless', 'forgotten')")
    await server.sql("DELETE FROM idempotency_key WHERE key = 'forgotten'")
    booked = await books(server, "orders")
    for each in servers:
        await each.stop(signal.SIGKILL)
    return booked, causes
