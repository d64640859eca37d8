"""elapsed.py - finds the tests that depend on elapsed time, and those that say so. CONTRIBUTING.md has the rules.

It reads the sources and runs nothing. In Python it follows names into the top-level definitions of the test's own
file and of the helpers that it imports. It sees a short limit only if that is a literal."""
import ast
import functools
import re

from builds import ROOT

TESTS = ROOT / "tests"
DECLARATION = re.compile(r"^(#|/\*) Needs real time: \w", re.M)
MARKER = "pytest.mark.real_time"
WAIVER = re.compile(r"(#|/\*) [Aa]ny speed: \w")  # covers its line, or the next if it stands alone
GENEROUS_S = 10
# The fixtures' own waits for an event. Their short limits only repeat a request, or hasten a shutdown.
WAITS = {"kvtest": ("wait_until", "start", "wait", "wait_ready", "_answers", "close"), "costs": ("stop_clock",)}
NOT_FOLLOWED = "platforms", "release"  # one's short lease is the soak's, and the other names each release's data

TIMER = re.compile(r"(.*\.)?(sleep|Timer|alarm|setitimer|(monotonic|perf_counter|clock_gettime)(_ns)?)")
DATE = re.compile(r"(time\.)?time(_ns)?|.*datetime\.(utc)?now")
# The position of the limit among the arguments.
LIMITS = {"wait": 0, "join": 0, "result": 0, "settimeout": 0, "wait_until": 1, "soon": 2, "select": 3}
# A shell's sleep outside a polling loop, unless it is to be killed. A timeout, lease or lifetime of a few seconds.
IN_TEXT = re.compile(r"(?<!do )\bsleep(?:[ (]|', ')[1-5]?\d\b|\b(timeout|lock_lease|ttl)=([1-4]\b|\{SHORT)"
                     r"|--[\w-]*(timeout|lease|ttl)(=|', ')\d\b")
IN_C = re.compile(r"\b((u|nano|clock_nano)?sleep|alarm|time|clock_gettime|clock_(now|awake|after)_us|now_ms)\((?!void)"
                  r"|\bpoll\((NULL|nullptr)|clock_real\(\)->")
VIRTUAL_CLOCK = re.compile(r'^#include "tests/lib/testbed/(mounts|testbed\w*)\.h', re.M)  # as in discover.sh


def path_of(test):
    return TESTS / (test if test.endswith(".py") else f"{test}.c")


def all_tests():
    """Returns those that have a file of their own, as SUITE/NAME. It needs no build."""
    return sorted(str(path.relative_to(TESTS)).removesuffix(".c")
                  for kind in ("py", "c") for path in TESTS.glob(f"*/test_*.{kind}"))


def is_declared(path):
    """True if the whole file needs real time."""
    return bool(DECLARATION.search(path.read_text()))


@functools.cache
def declared():
    """Returns the tests that need real time as a whole, and those that have such functions."""
    marked = re.compile(rf"^[^\"'#\n]*{MARKER}", re.M)
    whole = tuple(test for test in all_tests() if is_declared(path_of(test)))
    return whole, tuple(test for test in all_tests() if test not in whole and marked.search(path_of(test).read_text()))


def calls(node, pattern):
    return isinstance(node, ast.Call) and pattern.fullmatch(ast.unparse(node.func))


def has_short_limit(call):
    position = LIMITS.get(ast.unparse(call.func).rpartition(".")[2], len(call.args))
    limits = [*call.args[position:position + 1], *(k.value for k in call.keywords if k.arg in ("timeout", "limit_s"))]
    return any(isinstance(it, ast.Constant) and isinstance(it.value, (int, float)) and 0 < it.value < GENEROUS_S
               for it in limits)


def timed_nodes(nodes):
    """A date may go into a request, but not into a comparison, directly or through a variable."""
    def has_date(node):
        return any(calls(it, DATE) or (isinstance(it, ast.Name) and it.id in dated) for it in ast.walk(node))

    dated = set()
    for node in nodes:
        if isinstance(node, ast.Assign) and has_date(node.value):
            dated |= {it.id for target in node.targets for it in ast.walk(target)
                      if isinstance(it, ast.Name) and isinstance(it.ctx, ast.Store)}
        if (calls(node, TIMER) or (isinstance(node, ast.Call) and has_short_limit(node))
                or (isinstance(node, ast.Compare) and has_date(node))
                or (isinstance(node, (ast.Constant, ast.JoinedStr, ast.List)) and IN_TEXT.search(ast.unparse(node)))):
            yield node


def walk(node, skipped):
    """In the order of the source, without docstrings and the functions of these names."""
    is_text = isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
    if not is_text and not (isinstance(node, ast.FunctionDef) and node.name in skipped):
        yield node
        for child in ast.iter_child_nodes(node):
            yield from walk(child, skipped)


@functools.cache
def parse(path):
    """Returns the top-level statements, and what each name stands for: pairs of a file and a statement or a name."""
    def find(module):
        files = (folder / f"{module.replace('.', '/')}.py" for folder in (path.parent, TESTS / "lib", *TESTS.iterdir()))
        # The runner is the subject of its tests, and no helper.
        return next((file for file in files if file.exists() and file.parent.name != "runner"
                     and module not in NOT_FOLLOWED), None)

    tree, names = ast.parse(path.read_text()), {}
    for node in ast.walk(tree):
        for alias in node.names if isinstance(node, (ast.Import, ast.ImportFrom)) else ():
            package = getattr(node, "module", None)
            if module := find(f"{package}.{alias.name}" if package else alias.name):
                names[alias.asname or alias.name] = module, None
            elif package and (module := find(package)):
                names[alias.asname or alias.name] = module, alias.name
    for node in tree.body:
        targets = [it.id for target in getattr(node, "targets", ()) for it in ast.walk(target) if hasattr(it, "id")]
        names |= dict.fromkeys([node.name] if hasattr(node, "name") else targets, (path, node))
    return tree.body, names


@functools.cache
def examine(path, statement):
    """Returns its lines that depend on time, and the definitions that it uses. An argument may name a fixture."""
    def resolve(file, name):
        found = parse(file)[1].get(name) if file.exists() else None
        return resolve(*found) if found and isinstance(found[1], str) else found

    nodes, used = list(walk(statement, WAITS.get(path.stem, ()))), []
    for node in nodes:
        if isinstance(node, ast.Name):
            used.append(resolve(path, node.id))
        elif isinstance(node, ast.Attribute) and (owner := resolve(path, getattr(node.value, "id", ""))):
            used.append(owner[1] is None and resolve(owner[0], node.attr))
        elif isinstance(node, ast.arg) and path.name.startswith(("test_", "conftest")):
            used += [resolve(file, node.arg) for file in (path, path.with_name("conftest.py"), TESTS / "conftest.py")]
    return {node.lineno for node in timed_nodes(nodes)}, [found for found in used if found and found[1]]


def python_lines(path):
    """Yields (file, line, where the test begins) for all that a script, or a test function without the marker, uses."""
    body = parse(path)[0]
    functions = [node for node in body if getattr(node, "name", "").startswith(("test_", "Test"))]
    autouse = [node for node in body if "autouse" in str([*map(ast.unparse, getattr(node, "decorator_list", ()))])]
    for root in functions + autouse or body:
        if MARKER not in map(ast.unparse, getattr(root, "decorator_list", ())):
            reached = [(path, root)]
            for file, statement in reached:
                lines, used = examine(file, statement)
                yield from ((file, line, root.name if functions else "") for line in lines)
                reached += [found for found in dict.fromkeys(used) if found not in reached]


def c_lines(path):
    """The same for a program, with the helpers that it includes. A pause that is a loop's whole body only polls."""
    text = path.read_text()
    helpers = [TESTS / f"{name}.{kind}" for name in re.findall(r'#include "tests/(.*)\.h"', text) for kind in "hc"]
    for file in [] if VIRTUAL_CLOCK.search(text) else filter(lambda file: file.exists(), (path, *helpers)):
        lines = re.sub(r"(?s)/\*.*?\*/", lambda comment: "\n" * comment[0].count("\n"), file.read_text()).split("\n")
        yield from ((file, i + 1, "") for i, line in enumerate(lines)
                    if IN_C.search(line) and not re.fullmatch(r" *while \(.*\)[ \\]*", lines[i - 1]))


def findings(path):
    """Returns a message for each place where the test depends on elapsed time without saying so."""
    found = []
    for file, number, test in () if is_declared(path) else (python_lines if path.suffix == ".py" else c_lines)(path):
        above, line = ["", *file.read_text().split("\n")][number - 1:number + 1]
        if not WAIVER.search(line) and not WAIVER.match(above.strip()):
            user = f"{path.relative_to(TESTS)} {test}".strip()
            found.append(f"{user}: tests/{file.relative_to(TESTS)}:{number}: {line.strip()}")
    return list(dict.fromkeys(found))
