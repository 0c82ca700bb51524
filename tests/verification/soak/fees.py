"""The jobs that orders queue: which orders have one, and what each has to leave behind."""

from collections import defaultdict

from servers import Server

# An order with the first word in its item queues a fee. One with the second queues it, and rolls that back.
BILLED, UNBILLED = "-billed", "-unbilled"
FEE = "fee-"  # precedes the item in the job's key and in the provider's ledger


def billing(number: int) -> str:
    if number % 4 == 0:
        return BILLED
    return UNBILLED if number % 20 == 1 else ""


async def audit_fees(server: Server, ledger: dict[str, list[str]]) -> int:
    """Returns the number of queued jobs. An order and its job are committed together, so the orders say which."""
    ordered = await server.sql("SELECT item FROM orders")
    queued = {item for item in ordered if BILLED in item}
    calls = {name.removeprefix(FEE): keys for name, keys in ledger.items() if name.startswith(FEE)}
    rows: dict[str, list[str]] = defaultdict(list)
    for row in await server.sql("SELECT item || ' ' || charge FROM fees"):
        item, charge = row.split()
        rows[item].append(charge)
    if unqueued := (calls.keys() | rows.keys()) - queued:
        raise RuntimeError(f"{len(unqueued)} jobs have run and were not queued, such as {min(unqueued)}")
    for item in queued:
        keys = calls.get(item, [])
        if len(keys) != 1 or rows[item] != [f"ch_{keys[0]}"]:
            raise RuntimeError(f"the job of {item} has the charges {keys} and the rows {rows[item]}")
    completed = f"SELECT key FROM idempotency_key WHERE key LIKE '{FEE}%' AND status = 'completed'"
    if odd := set(await server.sql(completed)) ^ {FEE + item for item in queued}:
        raise RuntimeError(f"{len(odd)} jobs are either completed or queued, such as {min(odd)}")
    if not queued or not any(UNBILLED in item for item in ordered):
        raise RuntimeError("no job was queued, or none was rolled back")
    return len(queued)
