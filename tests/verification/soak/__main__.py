"""Lets a service live beside its application, and counts charges, orders, errors and resources.

tests/verification/README.md has the method. Postgres is the server of IDEM_TEST_POSTGRES_URL, with
`fsync` on and nothing else in it. Needs Linux.
"""

import argparse
import asyncio
import shutil
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1] / "failover"))  # for `client` and `system`

from abort import Abort
from move import Move
from rotation import Rotation
from soak import Soak
from stores import Postgres, Sqlite

# The runs of each line share the machine.
TURNS: list[dict[str, tuple[type[Soak], type[Sqlite | Postgres]]]] = [
    {"sqlite": (Soak, Sqlite), "postgres": (Soak, Postgres), "move": (Move, Sqlite)},
    {"encrypted-sqlite": (Rotation, Sqlite), "encrypted-postgres": (Rotation, Postgres)},
    {"abort": (Abort, Sqlite)},
]
STORES = {name: kinds for turn in TURNS for name, kinds in turn.items()}
USUAL = STORES.keys() - {"abort"}  # which waits for a quarter of an hour


async def soak(name: str, given: argparse.Namespace) -> bool:
    for seed in given.seed or (range(1, 6) if given.wide else [1]):
        folder = Path(tempfile.mkdtemp(prefix=f"idem-soak-{name}-"))
        store = STORES[name][1](folder, given.idem.resolve())
        operations = given.operations or (40_000 if given.wide else 2_000)
        run = STORES[name][0](store, given.server.resolve(), seed, operations)
        try:
            print(f"{name}, seed {seed}: {await run.run()}")
        except (ExceptionGroup, RuntimeError) as error:
            cause: Exception = error
            while isinstance(cause, ExceptionGroup):
                cause = cause.exceptions[0]
            print(f"FAILED {name}, seed {seed}: {cause!r}\n{run.story()}\nThe logs are in {folder}.")
            print(f"Repeat it with --store {name} --seed {seed} --operations {operations}")
            return False
        shutil.rmtree(folder)
    return True


async def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", type=Path, help="the built example `soak`")
    parser.add_argument("idem", type=Path, help="the built command")
    parser.add_argument("--store", choices=STORES, action="append", help="default: all but abort")
    parser.add_argument("--seed", type=int, action="append", help="default: 1, or 1 to 5 with --wide")
    parser.add_argument("--operations", type=int, help="new keys for each seed: 2,000, or 40,000 with --wide")
    parser.add_argument("--wide", action="store_true", help="the long form")
    given = parser.parse_args()
    passed: list[bool] = []
    for turn in TURNS:
        passed += await asyncio.gather(
            *(soak(name, given) for name in turn if name in (given.store or USUAL))
        )
    return 0 if all(passed) else 1


sys.exit(asyncio.run(main()))
