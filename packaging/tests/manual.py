"""Runs the `console` blocks of a page of the manual, with the notation that CONTRIBUTING.md describes."""

import re
import time
from pathlib import Path

from processes import ROOT, run


def blocks(page: str, heading: str, language: str) -> list[str]:
    """The code blocks between this heading and the next. There must be at least one."""
    found = re.findall(rf"(?ms)^```{language}\n(.*?)^```$", section(page, heading))
    if not found:
        raise AssertionError(f"the section {heading!r} of {page} has no {language} block")
    return found


def section(page: str, heading: str) -> str:
    parts = re.split(r"(?m)^##+ (.*)\n", (ROOT / "docs" / page).read_text())
    return str(dict(zip(parts[1::2], parts[2::2], strict=True))[heading])


def matches(expected: str, output: str) -> bool:
    """Spacing is ignored. `<17>` stands for any word, and a line of `...` for any lines."""

    def lines(text: str) -> list[str]:
        return [" ".join(line.split()) + "\n" for line in text.splitlines() if line.strip()]

    def pattern(line: str) -> str:
        return r"(.*\n)*" if line == "...\n" else r"\S+".join(map(re.escape, re.split(r"<[^ >]+>", line)))

    return re.fullmatch("".join(map(pattern, lines(expected))), "".join(lines(output))) is not None


class Shell:
    """Runs commands in Bash. What one of them exports applies to the later ones."""

    def __init__(self, page: str) -> None:
        self.page = page
        self.exports = ""

    def run(self, command: str) -> str:
        print(f"{time.strftime('%T')} $ {command}")
        if command.startswith("export "):
            self.exports += f"{command}\n"
        return run("bash", "-euo", "pipefail", "-c", self.exports + command)

    def follow(self, heading: str) -> None:
        """Writes a section's files, runs its commands, and compares their standard output with the page."""
        for name, text in re.findall(r"(?ms)^<!-- file: (\S+) -->\n```\w+\n(.*?)^```$", section(self.page, heading)):
            Path(name).write_text(text)
        for block in blocks(self.page, heading, "console"):
            for step in re.split(r"(?m)^\$ ", block)[1:]:
                command, expected = re.split(r"(?<!\\)\n", step, maxsplit=1)
                output = self.run(command)
                if not matches(expected, output):
                    raise AssertionError(f"{command}\nprinted:\n{output}\nbut {self.page} has:\n{expected}")
