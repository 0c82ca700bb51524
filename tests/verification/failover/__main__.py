"""Promotes standbys under a running service, and counts what was lost or done twice.

Only counts decide the result. Times are printed. tests/verification/README.md has the method.
"""

import argparse
import asyncio
import os
import resource
import shutil
import signal
import statistics
import sys
import tempfile
from collections import defaultdict
from pathlib import Path
from random import Random

from audit import LOSSES, NEVER
from cluster import Cluster
from patroni import Patroni
from pooler import Pooled
from system import OWNER
from trial import Trial

LOST = ["kill", "freeze", "silence", "wedge", "backlog"]
UNREPLICATED = ["absent", "cancel", "terminate", "restart"]
# "proxy", "hosts" and "pooler" have a synchronous standby, and differ in how the service finds the primary.
SETUPS = {
    "proxy": LOST + UNREPLICATED,
    "hosts": LOST + UNREPLICATED,
    "pooler": ["pause_cancel", "pause_terminate", "kill", "cancel", "terminate"],
    "async": LOST + ["lag"],
    "patroni": ["switchover", "kill_host", "freeze_host"],
}
SHORT = ["proxy:terminate,wedge", "proxy:absent", "hosts:cancel,freeze,restart", "async:lag,kill", "pooler:pause_cancel"]


def wide(random: Random) -> list[str]:
    both = ["kill", "cancel", "terminate"] * 3 + ["freeze", "restart"] * 2 + ["wedge", "absent"]
    plans = [("proxy", both + ["silence"] * 4 + ["backlog"])] * 2
    plans += [("hosts", both + ["kill", "kill", "freeze", "freeze", "cancel"])] * 3
    plans += [("async", ["lag"] * 9 + ["kill", "freeze", "silence"])]
    plans += [("pooler", ["pause_cancel", "pause_terminate"] * 4 + ["kill", "cancel", "terminate"])]
    return [f"{setup}:{','.join(random.sample(faults, len(faults)))}" for setup, faults in plans]


def plan(text: str) -> tuple[str, list[str]]:
    setup, _, faults = text.partition(":")
    if not set(faults.split(",")) <= set(SETUPS.get(setup, [])):
        sys.exit(f"{text}: expected SETUP:FAULT,FAULT… from {SETUPS}")
    return setup, faults.split(",")


def own(folder: Path) -> Path:
    folder.mkdir(exist_ok=True)
    if OWNER:
        shutil.chown(folder, **OWNER)
    return folder


def cluster_of(setup: str, folder: Path) -> Cluster:
    if setup == "patroni":
        return Patroni(folder)
    if setup == "pooler":
        return Pooled(folder)
    return Cluster(folder, is_synchronous=setup != "async", has_proxy=setup != "hosts")


def report(name: str, trials: list[Trial]) -> None:
    routes = [operation.route for trial in trials for operation in trial.service.operations]
    deliveries, promotions = routes.count("consume"), sum(len(trial.recoveries) for trial in trials)
    print(f"\n{name}: {promotions} promotions, {len(routes) - deliveries} operations, {deliveries} events")
    for finding in *NEVER, *LOSSES, "in doubt":
        print(f"  {finding:28}{sum(len(trial.audit.found[finding]) for trial in trials):6}")
    seen, lasting, cut_off = (max(trial.backends[kind] for trial in trials) for kind in ("seen", "lasting", "cut off"))
    print(f"  most backends from a pool of {trials[0].service.pool}: {seen}, {lasting} for a second, {cut_off} cut off")
    times: dict[str, list[float]] = defaultdict(list)
    for trial in trials:
        for fault, seconds in trial.recoveries:
            times[fault].append(seconds)
    print("  seconds to full service      count  median  longest")
    for fault, each in sorted(times.items()):
        print(f"    {fault:26}{len(each):6}{statistics.median(each):8.1f}{max(each):9.1f}")


async def run(trials: list[Trial], server: Path) -> None:
    task = asyncio.current_task()
    assert task
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    # The clusters run at the same time, since each spends most of its time waiting.
    async with asyncio.TaskGroup() as group:
        for trial in trials:
            group.create_task(trial.run(server))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", type=Path, help="the built example `failover`")
    parser.add_argument("plans", nargs="*", help="one for each cluster, such as proxy:kill,cancel")
    parser.add_argument("--wide", action="store_true", help="the long form")
    given = parser.parse_args()
    seed = int(os.environ.get("IDEM_FAILOVER_SEED", 1))
    plans = list(map(plan, given.plans or (wide(Random(seed)) if given.wide else SHORT)))
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    # `check` demands fsync, which costs nothing in memory. No fault here takes the machine down.
    has_room = os.path.isdir("/dev/shm") and shutil.disk_usage("/dev/shm").free > 4 << 30
    root = own(Path(tempfile.mkdtemp(prefix="idem-failover-", dir="/dev/shm" if has_room else None)))
    trials = []
    for number, (setup, faults) in enumerate(plans, 1):
        folder = own(root / f"{setup}{number}")
        trials.append(Trial(cluster_of(setup, folder), faults, 440 if given.wide else 80, seed))
    print(f"seed {seed}; the logs are in {root}, and stay there after a failure")
    try:
        asyncio.run(run(trials, given.server.resolve()))
    except (asyncio.CancelledError, KeyboardInterrupt):
        trials[0].errors.append("the run was interrupted")
    for name, is_synchronous in ("synchronous", True), ("asynchronous, with doubt_unseen", False):
        if alike := [trial for trial in trials if trial.cluster.is_synchronous == is_synchronous]:
            report(name, alike)
    if violations := [f"FAILED {trial.name}: {text}" for trial in trials for text in trial.violations()]:
        sys.exit("\n".join(violations))
    shutil.rmtree(root)


main()
