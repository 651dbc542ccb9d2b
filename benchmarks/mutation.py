"""Measure the suite with mechanical bugs: mutmut changes the core in one place, and the suite must object.

    pip install --editable '.[mutation]'
    python -m benchmarks.mutation [--prove] [--sample N] [--results FILE] [RULE ...]

mutation_survivors.toml says why each survivor is harmless. The exit code is 1 for a survivor without a reason, and for
a harmless mutant that is reported. `core/checks.py` is not mutated: it has properties, and checks for invalid inputs.

The result has limits. Those reasons are not proved, a mutant that reaches `--seconds` is not explored to the end, and
some mutants are killed by an error instead of a verdict. Expect a lower rate for bugs that are not mechanical.

With --prove, the prover is measured, too: it must not prove a mutant in which the suite finds a violation of safety.
If the suite's first finding is about progress, it is run again without that property.
"""

import argparse
import ast
import gc
import json
import multiprocessing
import random
import re
import signal
import sys
import time
import tomllib
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator
from functools import partial, reduce
from itertools import takewhile
from pathlib import Path
from tempfile import TemporaryDirectory
from textwrap import indent
from typing import Any, NamedTuple
from unittest.mock import patch

from raftimpl.core import flow, members, raft, types
from raftimpl.description import describe
from raftproof import Result
from raftproof.checking.raft.process import RaftProcess
from raftproof.checking.raft.rules_loader import code_of, design_of
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.checking.raft.suite import SUITE, Exploration
from raftproof.common.capacity import available_cores
from raftproof.proving.code import theorems
from raftspec.properties import LIVENESS, MESSAGES_KEEP_THEIR_LIMITS, RECOVERY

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

    @property
    def input_name(self) -> str:
        """The name of the theorem about this step; "" for another call."""
        given = self.arguments[-1]
        name = type(getattr(given, "message", given)).__name__ if self.method == "step" else ""
        return "Start" if name == "Crash" else name

    def result(self, process: RaftProcess) -> Any:
        result = getattr(process, self.method)(*self.arguments)
        return list(result) if self.method == "inputs" else result


CALLS: dict[tuple[str, str], list[tuple[Call, Any]]] = defaultdict(list)
"""The calls and their results, by exploration and by each function that they execute. Workers inherit them."""


def mutations(rules: Collection[str]) -> Iterator[Mutation]:
    """Yield the mutations of the functions with these names, or of all functions if there are no names."""
    from mutmut.mutation.file_mutation import create_mutations

    for module in (raft, flow, members, types):
        tree, found, *_ = create_mutations(module.__file__, Path(module.__file__).read_text())
        owners = {
            member: f"{node.name.value}." for node in tree.body if hasattr(node, "bases") for member in node.body.body
        }
        seen: Counter[str] = Counter()
        for mutation in found:
            original = mutation.contained_by_top_level_function
            is_function = hasattr(original, "params")  # mutmut changes only functions
            if is_function and (not rules or original.name.value in rules):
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


def check_part(part: Exploration, without: Collection[str] = ()) -> Result:
    """Explore as the suite does, but without reachability properties: "vacuous" would not count as found.

    A deviation counts, and is not followed. The bounds are the restricted ones, because a mutant has only seconds.
    """
    names = tuple(name for name in part.properties if name not in without)
    problem = RaftCheck(
        part.restricted().bounds, design_of(None), names, "abstraction", True, code_of(design_of(None)), tour=part.tour
    )
    result = problem.search((), workers=1, measure_coverage=None)
    gc.collect(0)
    return result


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


def changed_calls(part: Exploration, function: str) -> Iterator[Call]:
    """Yield the calls that have another result now. If none has, the exploration is the same as before."""
    process = RaftProcess(part.bounds.raft(), part.bounds)
    for call, result in CALLS[part.name, function]:
        try:
            is_same = call.result(process) == result
        except Exception:
            is_same = False
        if not is_same:
            yield call


def install(mutation: Mutation, file: Path) -> None:
    """Replace the code of the function in this process, for all modules that have imported it.

    The prover only accepts code that it finds in a source file.
    """
    owner, _, name = mutation.function.rpartition(".")
    file.write_text(f"class {owner}:\n{indent(mutation.source, '    ')}" if owner else mutation.source)
    module = sys.modules[mutation.module]
    names = dict(vars(module))
    exec(compile(file.read_text(), str(file), "exec"), names)
    original = reduce(getattr, mutation.function.split("."), module)
    mutated = getattr(names[owner], name) if owner else names[name]
    original.__code__ = mutated.__code__
    original.__defaults__ = mutated.__defaults__


class Finding(NamedTuple):
    """The result of the suite for a mutant.

    Attributes:
        reason: The violated property, the limit or the error.
        inputs: The inputs of the exploration that have another result than in the original core.
    """

    verdict: str
    exploration: str = ""
    reason: str = ""
    inputs: Collection[str] = ()

    @property
    def is_unsafe(self) -> bool:
        """A ModelError says only that the checker cannot follow the mutant."""
        return self.verdict == "violated" or (self.verdict == "error" and not self.reason.startswith("ModelError"))


def not_proved(mutation: Mutation) -> list[str]:
    """Return the properties of which the proof says nothing: progress, and the limit of bytes in a message."""
    limits = [MESSAGES_KEEP_THEIR_LIMITS] if mutation.function == "count_within" else []
    return [each.name for each in (LIVENESS, RECOVERY, *limits)]


def finding_of(mutation: Mutation, options: argparse.Namespace, without: Collection[str] = ()) -> Finding:
    """Run the explorations in which the mutant takes another step, for at most `--seconds` of CPU time."""
    signal.signal(signal.SIGPROF, signal.default_int_handler)
    signal.setitimer(signal.ITIMER_PROF, options.seconds)
    verdict = "same steps"
    try:
        for part in SUITE[: options.explorations]:
            if any(changed_calls(part, mutation.function)):
                result = check_part(part, without)
                verdict = result.verdict
                if verdict not in ("holds", "vacuous"):
                    inputs = {call.input_name for call in changed_calls(part, mutation.function)}
                    return Finding(verdict, part.name, str(result.limit or result.counterexample.violated), inputs)
    except KeyboardInterrupt:
        return Finding("inconclusive", part.name)
    except Exception as error:
        return Finding("error", part.name, f"{error!r:.200}")
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
    return Finding(verdict)


def first_unproved(likely: Collection[str]) -> str | None:
    """Return why the installed code is not proved; None if it is. This saves the search for a counterexample."""
    with patch.multiple(theorems, refutation=lambda *_: None, MAX_OPEN_PATHS=1):
        for name in sorted(theorems.THEOREMS, key=lambda name: name not in likely):
            outcome = theorems.prove_theorem(describe(raft.Raft), theorems.CodeOptions(), name).outcome
            if outcome.verdict != "proved":
                return f"{name}: {outcome.detail}"
    return None


def measure(options: argparse.Namespace, mutation: Mutation) -> dict[str, Any]:
    with TemporaryDirectory() as directory:
        install(mutation, Path(directory, "mutant.py"))
        found = finding_of(mutation, options)
        row = {"name": mutation.name, "verdict": found.verdict, "where": f"{found.exploration}: {found.reason}"}
        if options.prove and found.reason in not_proved(mutation):
            found = finding_of(mutation, options, without=not_proved(mutation))
            row["without_progress"] = found.verdict
        if options.prove and found.is_unsafe:
            row |= {"violates": found.reason, "unproved": first_unproved(found.inputs)}
    return row | {"cpu_s": round(time.process_time(), 1)}


def run(waiting: list[Mutation], options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Yield a row for each mutant. Each gets a copy of this process."""
    gc.disable()
    for part in SUITE[: options.explorations]:
        record_calls(part)
    gc.freeze()
    with multiprocessing.get_context("fork").Pool(available_cores(), maxtasksperchild=1) as pool:
        yield from pool.imap_unordered(partial(measure, options), waiting)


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


def report_proofs(rows: list[dict[str, Any]]) -> int:
    unsafe = [row for row in rows if "unproved" in row]
    proved = [row for row in unsafe if row["unproved"] is None]
    for row in proved:
        print(f"is proved, but violates {row['violates']}: {row['name']}")
    for verdict, count in Counter(row["without_progress"] for row in rows if "without_progress" in row).most_common():
        print(f"{count:6,} break progress, and without that property are: {verdict}")
    print(f"{len(proved):,} of {len(unsafe):,} unsafe mutants are proved")
    return int(bool(proved))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rules", nargs="*", metavar="RULE", help="mutate only these functions, such as merged_log")
    parser.add_argument("--results", type=Path, help="append a JSON line for each mutant, and skip those in the file")
    parser.add_argument("--prove", action="store_true", help="also try to prove the unsafe mutants")
    parser.add_argument("--seconds", type=float, default=MAX_CPU_S, help="CPU time of one run of the suite")
    parser.add_argument("--sample", type=int, help="a number of random mutants, the same in every run")
    parser.add_argument("--explorations", type=int, metavar="N", help="use only the first N explorations of the suite")
    options = parser.parse_args()
    chosen = list(mutations(options.rules))
    if not chosen:
        parser.error(f"no function of the core is named {' or '.join(options.rules)}")
    random.Random(0).shuffle(chosen)
    chosen = chosen[: options.sample]
    saved = options.results.read_text().splitlines() if options.results and options.results.exists() else []
    rows = {row["name"]: row for row in map(json.loads, saved)}
    waiting = [each for each in chosen if each.name not in rows]
    for number, row in enumerate(run(waiting, options) if waiting else (), 1):
        rows[row["name"]] = row
        print(f"{number}/{len(waiting)} {row['verdict']} ({row['where']}) {row['name']}", file=sys.stderr)
        if options.results:
            with options.results.open("a") as file:
                print(json.dumps(row), file=file)
    results = [rows[each.name] for each in chosen]
    return max(report(results), report_proofs(results) if options.prove else 0)


if __name__ == "__main__":
    sys.exit(main())
