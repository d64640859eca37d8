"""log_calls.py - finds the events that the C source can log, and their levels.

A level or a name may be a literal, a conditional, a parameter of the calling function, the result of a function in the
same file, or a struct member that files of the same directory assign by name. Anything else is an error, so that no
event goes unseen. The search needs no build, and relies on clang-format to put a function's braces in the first column.
"""
import dataclasses
import pathlib
import re
from collections.abc import Iterator

SOURCE_DIRS = "common", "csi", "ctl", "fs", "node"
# Conditions that always hold within a function, although its own text does not show it.
PRECONDITIONS = {("csi/provisioner/controller.c", "report_failure", "err<0")}

COMMENT_OR_LITERAL = re.compile(r"""/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'""", re.S)
FUNCTION = re.compile(r"^(?=\w)(?P<type>[\w *]*?)\b(?P<name>\w+)\((?P<parameters>[^;{}]*)\)\n\{(?P<body>.*?)^\}",
                      re.M | re.S)
NAME = re.compile(r'"([\w-]+)"')
LEVEL = re.compile(r"LOG_LEVEL_([A-Z]+)")
VARIABLE = re.compile(r'"[^"]*"|(?<!\.)(?<!->)\b\w+')  # also matches whole strings, so that their words are skipped


class SourceError(Exception):
    """The source logs something that this module cannot determine."""


@dataclasses.dataclass(frozen=True)
class Function:
    name: str
    is_static: bool
    parameters: list[str]
    body: str


@dataclasses.dataclass(frozen=True)
class Call:
    path: pathlib.Path
    line: int
    caller: Function
    arguments: list[str]

    def __str__(self) -> str:
        return f"{self.path}:{self.line}"


def simplify(text: str) -> str:
    """Blanks comments, and literals that cannot be an event's name, so that all remaining punctuation is code."""
    def replace(match: re.Match[str]) -> str:
        if NAME.fullmatch(match[0]):
            return match[0]
        return ("" if match[0].startswith("/") else '"..."') + "\n" * match[0].count("\n")

    return COMMENT_OR_LITERAL.sub(replace, text)


def split(text: str, separators: str) -> list[str]:
    """Splits at the separators outside brackets, up to the first unmatched closing bracket. Drops white space."""
    parts, depth = [""], 0
    for character in text:
        depth += (character in "([{") - (character in ")]}")
        if depth < 0:
            break
        if depth == 0 and character in separators:
            parts.append("")
        elif not character.isspace():
            parts[-1] += character
    return parts


def functions(text: str) -> Iterator[tuple[range, Function]]:
    """Yields each function that a file defines, with the offsets of its body."""
    for match in FUNCTION.finditer(text):
        parameters = re.findall(r"(\w*)\s*,", match["parameters"] + ",")
        yield range(*match.span("body")), Function(match["name"], "static" in match["type"], parameters, match["body"])


def outcomes(condition: str, call: Call) -> list[bool]:
    """Returns the values that a condition can have."""
    if re.fullmatch(r"-E[A-Z]+<0", condition) or (str(call.path), call.caller.name, condition) in PRECONDITIONS:
        return [True]
    return [False] if condition == "0<0" else [True, False]


def branch(expression: str, condition: str, holds: bool) -> str:
    """Reduces a conditional on this condition to one branch. Returns other expressions unchanged."""
    parts = split(expression, "?:")
    return parts[1 if holds else 2] if len(parts) == 3 and parts[0] == condition else expression


def substitute(expression: str, values: dict[str, str]) -> str:
    return VARIABLE.sub(lambda match: values.get(match[0], match[0]), expression)


class Source:
    def __init__(self, root: pathlib.Path) -> None:
        paths = sorted(path for top in SOURCE_DIRS for path in (root / top).rglob("*.[ch]"))
        self.files = {path.relative_to(root): simplify(path.read_text()) for path in paths}

    def calls(self, name: str, only_in: pathlib.Path | None = None) -> Iterator[Call]:
        for path, text in self.files.items():
            if name not in text or only_in not in (None, path):
                continue
            defined = list(functions(text))
            for match in re.finditer(rf'(?<!["-])\b{name}\b(\()?', text):
                lines = text[:match.start()].split("\n")
                caller = next((function for body, function in defined if match.start() in body), None)
                is_declaration = re.fullmatch(r"\w[\w *]*", lines[-1])
                if caller and match[1]:
                    yield Call(path, len(lines), caller, split(text[match.end():], ","))
                elif not is_declaration:
                    raise SourceError(f"{path}:{len(lines)}: cannot follow {name} through a macro or a pointer")

    def values(self, expression: str, literal: re.Pattern[str], call: Call) -> list[str]:
        """Returns the literals that an expression can yield, without their quotes or prefix."""
        if match := literal.fullmatch(expression):
            return [match[1]]
        origins: list[str] = []
        if len(parts := split(expression, "?:")) == 3:
            origins = parts[1:]
        elif match := re.fullmatch(r"\w+(?:->|\.)(\w+)", expression):
            origins = [value for path, text in self.files.items() if path.parent == call.path.parent
                       for value in re.findall(rf"(?:->|\.){match[1]} =\s([^;,]*)", text) if value != "NULL"]
        elif match := re.fullmatch(r"(\w+)\([^()]*\)", expression):
            origins = [value for _, function in functions(self.files[call.path]) if function.name == match[1]
                       for value in re.findall(r"\breturn\b([^;]*)", function.body)]
        if not origins:
            raise SourceError(f"{call}: cannot tell which event or level {expression} is; use a literal")
        return [value for origin in origins for value in self.values(split(origin, "")[0], literal, call)]

    def events_of_callers(self, name: str, level: str, call: Call) -> Iterator[tuple[str, str, Call]]:
        wrapper = call.caller
        for parameter in {name, level} & set(wrapper.parameters):
            if re.search(rf"\b{parameter} =\s|&{parameter}\b", wrapper.body):
                raise SourceError(f"{call}: cannot follow {parameter}, because {wrapper.name} changes it")
        is_local = wrapper.is_static and call.path.suffix == ".c"
        for outer in self.calls(wrapper.name, call.path if is_local else None):
            arguments = dict(zip(wrapper.parameters, outer.arguments))
            yield from self.events(substitute(name, arguments), substitute(level, arguments), outer)

    def events(self, name: str, level: str, call: Call) -> Iterator[tuple[str, str, Call]]:
        """Yields each name and level that two expressions can yield together, with the call that decides them."""
        condition, *branches = split(level, "?:")
        if name in call.caller.parameters or level in call.caller.parameters:
            yield from self.events_of_callers(name, level, call)
        elif len(branches) == 2:
            for holds in outcomes(condition, call):
                yield from self.events(branch(name, condition, holds), branch(level, condition, holds), call)
        else:
            for event in self.values(name, NAME, call):
                yield from ((event, value.lower(), call) for value in self.values(level, LEVEL, call))


def logged_events(root: pathlib.Path) -> dict[tuple[str, str], Call]:
    """Maps each (name, level) to one call that logs it. Raises SourceError."""
    source = Source(root)
    return {(name, level): origin for call in source.calls("log_event")
            for name, level, origin in source.events(call.arguments[1], call.arguments[0], call)}
