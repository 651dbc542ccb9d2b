"""Measure the suite with mechanical bugs: mutmut changes the core in one place, and the suite must object.

    pip install --editable '.[mutation]'
    python -m benchmarks.mutation [--results FILE] [RULE ...]

mutation_survivors.toml says why each survivor is harmless. The exit code is 1 for a survivor without a reason, and for
a harmless mutant that is reported. `core/checks.py` is not mutated: it has properties, and checks for invalid inputs.
"""

import argparse
import ast
import gc
import json
import multiprocessing
import re
import signal
import sys
import time
import tomllib
from collections import Counter, defaultdict
from collections.abc import Iterator
from functools import reduce
from itertools import takewhile
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import patch

from raftimpl.core import raft, types
from raftproof import Result, check
from raftproof.budget import available_cores
from raftproof.raft import Bounds, raft_system
from raftproof.raft.partitions import RaftCheck
from raftproof.raft.process import RaftProcess
from raftproof.raft.rules import code_of
from raftproof.raft.suite import SUITE, Exploration

SURVIVORS = Path(__file__).with_name("mutation_survivors.toml")

CONTEXT_TOKENS = 5
MAX_CPU_S = 300
"""Ends a mutant with endless states. It then counts as a survivor."""


class Mutation(NamedTuple):
    """A function of the core with one change. `name` shows the change as [-old-]{+new+}."""

    name: str
    module: str
    function: str
    source: str


class Call(NamedTuple):
    """A call of a method of `RaftProcess` in an exploration of the original core."""

    method: str
    arguments: tuple[Any, ...]

    def result(self, process: RaftProcess) -> Any:
        result = getattr(process, self.method)(*self.arguments)
        return list(result) if self.method == "inputs" else result


CALLS: dict[tuple[str, str], list[tuple[Call, Any]]] = defaultdict(list)
"""The calls and their results, by exploration and by each function that they execute. Workers inherit them."""


def mutations() -> Iterator[Mutation]:
    from mutmut.mutation.file_mutation import create_mutations

    for module in (raft, types):
        tree, found, *_ = create_mutations(module.__file__, Path(module.__file__).read_text())
        owners = {
            member: f"{node.name.value}." for node in tree.body if hasattr(node, "bases") for member in node.body.body
        }
        seen: Counter[str] = Counter()
        for mutation in found:
            original = mutation.contained_by_top_level_function
            if hasattr(original, "params"):  # mutmut changes only functions
                mutated = original.deep_replace(mutation.original_node, mutation.mutated_node)
                old, new = (ast.unparse(ast.parse(tree.code_for_node(each))) for each in (original, mutated))
                name = f"{original.name.value}: {difference(old, new)}"
                seen[name] += 1
                name += f" ({seen[name]})" if seen[name] > 1 else ""
                yield Mutation(name, module.__name__, owners.get(original, "") + original.name.value, new)


def difference(old_source: str, new_source: str) -> str:
    without_docstrings = (re.sub(r'(?s)""".*?"""', "", source) for source in (old_source, new_source))
    old, new = (re.findall(r" ?(?:\w+|[=!<>]=|\S)", " ".join(source.split())) for source in without_docstrings)
    first = equal_tokens(old, new)
    rest = equal_tokens(old[first:][::-1], new[first:][::-1])
    removed, added = ("".join(tokens[first : len(tokens) - rest]) for tokens in (old, new))
    before = "".join(old[:first][-CONTEXT_TOKENS:])
    after = "".join(old[len(old) - rest :][:CONTEXT_TOKENS])
    return f"{before}[-{removed}-]{{+{added}+}}{after}".replace("[--]", "").replace("{++}", "").strip()


def equal_tokens(one: list[str], other: list[str]) -> int:
    """Return the length of the common prefix."""
    return len(list(takewhile(bool, (a == b for a, b in zip(one, other, strict=False)))))


def check_part(part: Exploration) -> Result:
    """Explore as the suite does, but without witnesses: "vacuous" would not count as found."""
    problem = RaftCheck(part.bounds, None, part.properties, "merging", True, code_of(None))
    return problem.check((), workers=1, trace_arcs=None)


def record_calls(part: Exploration) -> None:
    """Explore the original core, and fill CALLS."""
    calls: dict[Call, None] = {}

    def recording(method: str) -> Any:
        original = getattr(RaftProcess, method)

        def record(process: RaftProcess, *arguments: Any) -> Any:
            calls[Call(method, arguments)] = None
            return original(process, *arguments)

        return record

    with patch.multiple(RaftProcess, **{method: recording(method) for method in ("initial", "inputs", "step")}):
        assert check_part(part).verdict == "holds", part.name
    process = RaftProcess(part.bounds.raft(), part.bounds)
    functions: set[str] = set()
    for call in calls:
        functions.clear()
        sys.settrace(lambda frame, *_: functions.add(frame.f_code.co_qualname))
        recorded = call, call.result(process)
        sys.settrace(None)
        for function in (*functions, "Raft.__init__"):
            CALLS[part.name, function].append(recorded)


def differs(part: Exploration, function: str) -> bool:
    """Return whether a call has another result now. If none has, the exploration is the same as before."""
    try:
        process = RaftProcess(part.bounds.raft(), part.bounds)
        return any(call.result(process) != result for call, result in CALLS[part.name, function])
    except Exception:
        return True


def install(mutation: Mutation) -> None:
    """Replace the code of the function in this process, for all modules that have imported it."""
    module = sys.modules[mutation.module]
    names = dict(vars(module))
    exec(mutation.source, names)
    original = reduce(getattr, mutation.function.split("."), module)
    mutated = names[mutation.function.split(".")[-1]]
    original.__code__ = mutated.__code__
    original.__defaults__ = mutated.__defaults__


def verdict_of(mutation: Mutation) -> tuple[str, str]:
    """Return the verdict of the suite, and the exploration with the property or error."""
    install(mutation)
    signal.signal(signal.SIGPROF, signal.default_int_handler)
    signal.setitimer(signal.ITIMER_PROF, MAX_CPU_S)
    verdict = "same steps"
    for part in SUITE:
        try:
            if differs(part, mutation.function):
                result = check_part(part)
                verdict = result.verdict
                if verdict != "holds":
                    return verdict, f"{part.name}: {result.limit or result.counterexample.violated}"
        except KeyboardInterrupt:
            return "inconclusive", part.name
        except Exception as error:
            return "error", f"{part.name}: {error!r:.200}"
    return verdict, ""


def measure(mutation: Mutation) -> dict[str, Any]:
    verdict, where = verdict_of(mutation)
    return {"name": mutation.name, "verdict": verdict, "where": where, "cpu_s": round(time.process_time(), 1)}


def run(waiting: list[Mutation]) -> Iterator[dict[str, Any]]:
    """Yield a row for each mutant. Each gets a copy of this process."""
    gc.disable()
    with patch.dict("os.environ", RAFTPROOF_KERNELS="compiled"):
        check(raft_system(Bounds(entries=0)), [], workers=1)  # loads the machine code for all workers
        for part in SUITE:
            record_calls(part)
        gc.freeze()
        with multiprocessing.get_context("fork").Pool(available_cores(), maxtasksperchild=1) as pool:
            yield from pool.imap_unordered(measure, waiting)


def report(rows: list[dict[str, Any]]) -> int:
    reasons = tomllib.loads(SURVIVORS.read_text())
    harmless, missed = (
        {name for group in reasons.get(kind, ()) for name in group["mutants"]} for kind in ("harmless", "missed")
    )
    found = {row["name"] for row in rows if row["verdict"] in ("violated", "error")}
    harmful = {row["name"] for row in rows} - harmless
    wrong = {
        "survives without a reason": harmful - found - missed,
        "is reported, but listed as a survivor": found & (harmless | missed),
    }
    for text, names in wrong.items():
        for name in sorted(names):
            print(f"{text}: {name}")
    for verdict, count in Counter(row["verdict"] for row in rows).most_common():
        print(f"{count:6,} {verdict}")
    print(f"{len(rows):,} mutants, {len(rows) - len(harmful)} of them harmless")
    print(f"found {len(found & harmful):,} of the other {len(harmful):,}")
    return int(any(wrong.values()))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rules", nargs="*", metavar="RULE", help="mutate only these functions, such as merged_log")
    parser.add_argument("--results", type=Path, help="append a JSON line for each mutant, and skip those in the file")
    options = parser.parse_args()
    chosen = [each for each in mutations() if not options.rules or each.function.split(".")[-1] in options.rules]
    if not chosen:
        parser.error(f"no function of the core is named {' or '.join(options.rules)}")
    saved = options.results.read_text().splitlines() if options.results and options.results.exists() else []
    rows = {row["name"]: row for row in map(json.loads, saved)}
    waiting = [each for each in chosen if each.name not in rows]
    for number, row in enumerate(run(waiting) if waiting else (), 1):
        rows[row["name"]] = row
        print(f"{number}/{len(waiting)} {row['verdict']} ({row['where']}) {row['name']}", file=sys.stderr)
        if options.results:
            with options.results.open("a") as file:
                print(json.dumps(row), file=file)
    return report([rows[each.name] for each in chosen])


if __name__ == "__main__":
    sys.exit(main())
