"""Reads the stages of docs/tutorial.md. As a program, it checks that the last one is examples/payments."""

import re
import sys
from dataclasses import dataclass
from pathlib import Path

CHECKOUT: Path = Path(__file__).resolve().parents[3]
FINISHED: Path = CHECKOUT / "examples/payments"


@dataclass
class Stage:
    title: str
    dependencies: str
    """All lines that the reader has added to Cargo.toml so far."""
    files: dict[str, str]
    commands: list[str]


def patched(text: str, hunk: str, name: str) -> str:
    lines: list[str] = [line if line != "\n" else " \n" for line in hunk.splitlines(keepends=True)]
    old: str = "\n" + "".join(line[1:] for line in lines if not line.startswith("+"))
    new: str = "\n" + "".join(line[1:] for line in lines if not line.startswith("-"))
    text = "\n" + text
    if text.count(old) != 1:
        sys.exit(f"docs/tutorial.md: this diff fits {text.count(old)} places of {name}:\n{hunk}")
    return text.replace(old, new)[1:]


def read() -> list[Stage]:
    stages: list[Stage] = []
    dependencies: str = ""
    files: dict[str, str] = {}
    page: str = (CHECKOUT / "docs/tutorial.md").read_text(encoding="utf-8")
    for title, section in re.findall(r"(?ms)^## (\d+\. [^\n]+)\n(.*?)(?=^## )", page):
        commands: list[str] = []
        for language, block in re.findall(r"(?ms)^```(\w+)[^\n]*\n(.*?)^```", section):
            if language == "toml":
                dependencies += block
            elif language == "rust":
                header, _, code = block.partition("\n")
                files[header.removeprefix("// ")] = code
            elif language == "diff":
                for name, hunk in re.findall(r"(?ms)^@@ (\S+)\n(.*?)(?=^@@ |\Z)", block):
                    files[name] = patched(files[name], hunk, name)
            elif language == "sh":
                commands += block.splitlines()
        stages.append(Stage(title, dependencies, dict(files), commands))
    return stages


def check_last(stage: Stage) -> None:
    sources: set[str] = {f"src/{path.name}" for path in FINISHED.glob("src/*.rs")}
    for name in sorted(sources | set(stage.files)):
        # The reader adds the further crash tests only if they want them.
        expected: str = (FINISHED / name).read_text(encoding="utf-8").replace("mod branches;\n", "")
        if stage.files.get(name) != expected:
            sys.exit(f"docs/tutorial.md: after the last stage, {name} differs from {FINISHED / name}")


if __name__ == "__main__":
    check_last(read()[-1])
