"""read.py FORMAT FILE...: prints what Python reads from each file, as pairs of names and a value, or null."""

import configparser
import json
import sys
import tomllib
from collections.abc import Iterator

import yaml

Pair = tuple[list[str], str]


def shown(value: object) -> str:
    """With all types, and without the order of names."""
    if isinstance(value, dict):
        return "{" + ", ".join(sorted(f"{name!r}: {shown(item)}" for name, item in value.items())) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(shown(item) for item in value) + "]"
    return repr(value)


def flatten(names: list[str], value: object) -> Iterator[Pair]:
    if not isinstance(value, dict) or not value:
        yield names, shown(value)
        return
    for name, item in value.items():
        yield from flatten([*names, name if isinstance(name, str) else f"<{name!r}>"], item)


def read_ini(path: str) -> Iterator[Pair]:
    parser = configparser.RawConfigParser(allow_no_value=True)
    parser.optionxform = str  # type: ignore[assignment, method-assign]
    parser.read(path, "utf-8")
    for section in parser.sections():
        yield section.split("/"), "<section>"
        for name, value in parser.items(section):
            yield [*section.split("/"), name], "<none>" if value is None else value


def read(kind: str, path: str) -> list[Pair] | None:
    try:
        if kind == "ini":
            return list(read_ini(path))
        with open(path, "rb") as file:
            top = {"json": json.load, "toml": tomllib.load, "yaml": yaml.safe_load}[kind](file)  # type: ignore[operator]
        return list(flatten([], top)) if top else []
    except (ValueError, AttributeError, configparser.Error, yaml.YAMLError):
        return None


print(json.dumps([read(sys.argv[1], path) for path in sys.argv[2:]]))
