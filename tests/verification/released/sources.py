"""Writes a workspace that is the last release, except for the shipped code, which is the checkout's."""

import io
import json
import re
import subprocess
import tarfile
import tomllib
from pathlib import Path
from typing import Any

Files = dict[str, bytes]
Table = dict[str, Any]

CHECKOUT: Path = Path(__file__).resolve().parents[3]
RELEASES: Path = CHECKOUT / "tests/compat/releases"
SHIPPED: re.Pattern[str] = re.compile(r"src/.*|Cargo\.(toml|lock)|idem-[^/]+/(?!(tests|examples|benches)/).*")
# The tables of a manifest that users do not compile.
FOR_TESTS: list[str] = ["dev-dependencies", "test", "example", "bench"]


def git(*arguments: str) -> bytes:
    return subprocess.run(["git", *arguments], cwd=CHECKOUT, stdout=subprocess.PIPE, check=True).stdout


def released_files() -> Files:
    version: str = (RELEASES / "latest").read_text().strip()
    commit: str = (RELEASES / version / "commit").read_text().strip()
    with tarfile.open(fileobj=io.BytesIO(git("archive", commit))) as archive:
        return {it.name: archive.extractfile(it).read() for it in archive if it.isfile()}


def current_files() -> Files:
    names: list[str] = (
        git("ls-files", "-z", "--cached", "--others", "--exclude-standard").decode().split("\0")
    )
    return {name: (CHECKOUT / name).read_bytes() for name in names if (CHECKOUT / name).is_file()}


def with_tests_of(released: Table, current: Table) -> Table:
    """Returns a current manifest, or its table for one target, with the release's tables for tests."""
    merged: Table = {name: it for name, it in current.items() if name not in FOR_TESTS}
    merged |= {name: it for name, it in released.items() if name in FOR_TESTS}
    old: Table = released.get("target", {})
    new: Table = current.get("target", {})
    if old or new:
        merged["target"] = {name: with_tests_of(old.get(name, {}), new.get(name, {})) for name in old | new}
    return merged


def workspace(released: Table, current: Table, shipped: list[Table]) -> Table:
    """Keeps the release's members, and its version of each dependency that no shipped crate has."""
    tables: list[Table] = [it for crate in shipped for it in [crate, *crate.get("target", {}).values()]]
    needed: set[str] = {name for table in tables for name in table.get("dependencies", {})}
    needed |= {crate["package"]["name"] for crate in shipped}
    updated: Table = {name: it for name, it in current["dependencies"].items() if name in needed}
    dependencies: Table = current["dependencies"] | released["dependencies"] | updated
    return released | {"package": current["package"], "dependencies": dependencies}


def toml(value: object) -> str:
    """Writes a value in one line. The standard library only reads TOML."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{toml(name)} = {toml(it)}" for name, it in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(toml, value)) + "]"
    return json.dumps(value, ensure_ascii=False)


def manifests(released: Files, shipped: Files) -> Files:
    current: dict[str, Table] = {
        name: tomllib.loads(it.decode()) for name, it in shipped.items() if name.endswith("Cargo.toml")
    }
    files: Files = {}
    for name, manifest in current.items():
        old: Table = tomllib.loads(released.get(name, b"").decode())
        merged: Table = with_tests_of(old, manifest)
        if "workspace" in manifest:
            merged["workspace"] = workspace(old["workspace"], manifest["workspace"], list(current.values()))
        files[name] = "".join(f"{toml(table)} = {toml(it)}\n" for table, it in merged.items()).encode()
    return files


def write(tree: Path) -> None:
    """Leaves unchanged files alone, so that cargo compiles only what has changed."""
    released: Files = released_files()
    current: Files = current_files()
    shipped: Files = {name: it for name, it in current.items() if SHIPPED.fullmatch(name)}
    # The shipped code includes guides, and the release may lack one.
    files: Files = {name: it for name, it in current.items() if name.startswith("docs/")}
    files |= {name: it for name, it in released.items() if not SHIPPED.fullmatch(name)}
    files |= shipped | manifests(released, shipped)
    for path in list(tree.rglob("*")):
        if path.is_file() and path.relative_to(tree).as_posix() not in files:
            path.unlink()
    for name, content in files.items():
        file: Path = tree / name
        if not file.exists() or file.read_bytes() != content:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
