"""Runs the tests of the last release on the shipped code of the checkout.

Arguments: the names of test programs (default: PROGRAMS), or `all`. Needs git with the release in its
history, and a Postgres whose URL is IDEM_TEST_POSTGRES_URL. `tests/verification/run released` starts one.
"""

import json
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import sources

PROGRAMS: list[str] = [
    "engine",
    "http",
    "lifecycle",
    "pages",
    "stories",
    "handlers",
    "queued",
    "encryption",
    "crashes",
    "scheduler",
    "service",
    "write_sets",
    "sqlite",
    "compat",
]
PROGRAMS_AT_ONCE: int = 3
MAY_FAIL: Path = Path(__file__).with_name("may-fail.txt")
REASONS: list[str] = ["corrected", "hidden item", "wording"]


@dataclass
class Program:
    target: str
    executable: str
    package: Path

    @property
    def name(self) -> str:
        """Two packages may have a program of the same name."""
        return f"{self.package.name}/{self.target}"


def excuses() -> dict[str, set[str]]:
    """Returns the tests that may fail, by program."""
    listed: dict[str, set[str]] = {}
    for line in MAY_FAIL.read_text().splitlines():
        if not line or line.startswith("#"):
            continue
        found: re.Match[str] | None = re.fullmatch(rf"(\S+) (\S+) - ({'|'.join(REASONS)}): .+", line)
        if not found:
            sys.exit(f"{MAY_FAIL}: {line!r} is not `PROGRAM TEST - REASON: why`, with a reason of {REASONS}")
        listed.setdefault(found[1], set()).add(found[2])
    return listed


def all_names(tree: Path) -> list[str]:
    """Returns the test programs that need no further feature."""
    command: list[str] = ["cargo", "metadata", "--no-deps", "--format-version=1"]
    packages: list[sources.Table] = json.loads(subprocess.check_output(command, cwd=tree))["packages"]
    targets: list[sources.Table] = [it for package in packages for it in package["targets"]]
    return sorted({it["name"] for it in targets if it["kind"] == ["test"] and "required-features" not in it})


def build(tree: Path, names: list[str]) -> list[Program]:
    targets: list[str] = [f"--test={name}" for name in names]
    command: list[str] = ["cargo", "test", "--no-run", "--message-format=json-render-diagnostics"]
    built: subprocess.CompletedProcess[str] = subprocess.run(
        [*command, "--workspace", *targets], cwd=tree, stdout=subprocess.PIPE, text=True, check=False
    )
    if built.returncode:
        sys.exit("the tests of the release do not compile")
    return [
        Program(it["target"]["name"], it["executable"], Path(it["manifest_path"]).parent)
        for it in map(json.loads, built.stdout.splitlines())
        if it.get("executable") and it["target"]["kind"] == ["test"]
    ]


def passes(program: Program, excused: set[str]) -> bool:
    """Runs a program, and prints its result. An excuse that is not needed fails too."""
    began: float = time.monotonic()
    ran: subprocess.CompletedProcess[str] = subprocess.run(
        [program.executable, "--test-threads=4"],
        cwd=program.package,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        check=False,
    )
    # Only the last summary counts, since a test may print that of a child process.
    end: re.Match[str] | None = re.search(
        r"(?:\nfailures:\n((?:    .+\n)+))?\ntest result: \w+\. (\d+ passed; \d+ failed).*\n*\Z", ran.stdout
    )
    failed: set[str] = set((end[1] or "").split()) if end else set()
    faults: list[str] = [f"FAILED: {name}" for name in sorted(failed - excused)]
    if not end or (ran.returncode and not failed):
        faults.append(f"FAILED: the program ended with {ran.returncode}, and named no test")
    report: list[str] = [ran.stdout] if faults else []
    faults += [f"listed in {MAY_FAIL.name}, but did not fail: {name}" for name in sorted(excused - failed)]
    counts: str = end[2] if end else "no result"
    seconds: float = time.monotonic() - began
    report.append(f"{seconds:4.0f} s  {program.name}: {counts}, {len(failed & excused)} of them listed")
    print("\n".join(report + faults), flush=True)
    return not faults


def main() -> None:
    excused: dict[str, set[str]] = excuses()
    # A folder of its own, since cargo would take these crates for those of the checkout.
    target: Path = (
        Path(os.environ.get("CARGO_TARGET_DIR", sources.CHECKOUT / "target")).resolve() / "released"
    )
    os.environ["CARGO_TARGET_DIR"] = str(target)
    os.environ.setdefault("IDEM_ROUNDS", "few")
    sources.write(target / "sources")
    names: list[str] = all_names(target / "sources") if sys.argv[1:] == ["all"] else sys.argv[1:] or PROGRAMS
    programs: list[Program] = build(target / "sources", names)
    with ThreadPoolExecutor(PROGRAMS_AT_ONCE) as pool:
        results: list[bool] = list(pool.map(lambda it: passes(it, excused.get(it.name, set())), programs))
    if not results or not all(results):
        sys.exit("this breaks the last release; see docs/upgrading.md")


main()
