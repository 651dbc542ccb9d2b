"""`raftproof judge history`: judge the histories of a store's clients."""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Annotated, Any
from xml.etree.ElementTree import Element, SubElement, indent, tostring

import typer

from raftproof.budget import Progress, default_memory
from raftproof.cli import options as o
from raftproof.cli.exits import EXIT_CODES, USAGE_ERROR
from raftproof.cli.output import progress_on_stderr, require_writable, write_document, write_file
from raftproof.errors import FormatError, UsageError
from raftproof.history import UNKNOWN, HistoryJudgement
from raftproof.history.catalogue import FORMATS, MODELS
from raftproof.history.judge import MAX_CONFIGURATIONS, judge_history
from raftproof.history.loading import ValueText
from raftproof.history.models.transactions import ISOLATION_LEVELS
from raftproof.judgement import Judgement, document_of
from raftproof.report.history_picture import page, require_picture
from raftproof.report.history_picture import picture as picture_of

FORMAT_HELP = "; ".join(f"{name}: {form.title}" for name, form in FORMATS.items()) + ". [default: by the first line]"
MODEL_HELP = f"Behaviour of a correct store: {', '.join(MODELS)}. [default: that of the format]"
CONSISTENCY_HELP = (
    "linearizable; invariants (weaker checks of a counter, queue, set or bank, similar to Jepsen's); for transactions: "
    f"{', '.join(ISOLATION_LEVELS)}. [default: the strongest]"
)

WORST_FIRST = ("reject", "unreadable", "inconclusive", "differs", "accept")

FileReport = tuple[dict[str, Any], str]
"""The result for a file, as JSON and as text."""


def history(
    files: Annotated[list[str], typer.Argument(metavar="FILE...", help='Histories, maybe with gzip; "-" reads stdin.')],
    format: Annotated[str | None, o.option(FORMAT_HELP, "FORMAT")] = None,
    model: Annotated[str | None, o.option(MODEL_HELP, "MODEL")] = None,
    consistency: Annotated[str | None, o.option(CONSISTENCY_HELP, "LEVEL")] = None,
    initial: Annotated[
        str | None,
        o.option("Initial value of the store, or of each key, written like the values in the history.", "VALUE"),
    ] = None,
    independent: Annotated[
        bool | None, o.option("Whether values are pairs [key value]. [default: as the history shows]")
    ] = None,
    max_configurations: Annotated[
        int, o.option("Answer 'inconclusive' when the search has this many configurations in memory.")
    ] = MAX_CONFIGURATIONS,
    max_seconds: o.MaxSecondsOption = None,
    max_memory: o.MaxMemoryOption = None,
    picture: Annotated[
        str | None, o.option("Draw the operations: FILE.svg, or FILE.html with the report.", "FILE")
    ] = None,
    junit: Annotated[Path | None, o.option("Write JUnit XML, with a test for each history.", "FILE")] = None,
    json: o.JsonOption = None,
) -> int:
    """Check whether histories of a store's clients are linearizable or serializable.

    A rejection names the operations that contradict each other. Several files get one line each, and a summary.

    Exit codes: 0 accept, 1 reject, 2 invalid arguments or history, 3 inconclusive (a limit, or no evidence). For
    several files, it is the first of 1, 2 and 3 that applies to any.

    \b
    Examples:
      raftproof judge history history.edn --initial 0 --picture history.html
      raftproof judge history store/latest --model list-append --consistency snapshot-isolation
      raftproof judge history runs/*.edn.gz --model set --junit report.xml
    """
    require_picture(picture)
    require_writable(json, picture, junit)
    if picture and len(files) > 1:
        raise UsageError(f"--picture draws one history: expected one FILE, not {len(files)}")
    options = {"format": format, "model": model, "consistency": consistency, "independent": independent}
    memory, first = o.memory(max_memory) or default_memory(), UNKNOWN if initial is None else ValueText(initial)
    limits = {"max_configurations": max_configurations, "max_seconds": max_seconds, "max_memory": memory}
    judge = partial(judge_file, initial=first, shrink=len(files) == 1, **options, **limits)
    if len(files) > 1:
        return summarize(list(judge_all(files, judge, is_quiet=json == "-")), junit, json)
    try:
        judgement = judge(files[0])
    except FormatError as error:
        write_junit([unreadable(files[0], error)], junit)
        raise
    if picture:
        draw(judgement, Path(picture))
    write_junit([(document_of(judgement), str(judgement))], junit)
    return report(judgement, json)


def judge_file(file: str, /, **options: Any) -> HistoryJudgement:
    def line(now: Progress) -> str:
        return f"{now.states:,} configurations so far, operation {now.depth:,} of {now.frontier:,}, {now.seconds:.0f} s"

    with progress_on_stderr(file, line) as progress:
        return judge_history(file, progress=progress, **options)


def draw(judgement: HistoryJudgement, path: Path) -> None:
    is_svg = path.suffix.lower() == ".svg"
    write_file(path, picture_of(judgement) if is_svg else page(judgement))


def judge_all(files: Sequence[str], judge: Callable[[str], Judgement], is_quiet: bool) -> Iterator[FileReport]:
    for file in files:
        try:
            judgement = judge(file)
            document, text = document_of(judgement), str(judgement)
        except FormatError as error:
            document, text = unreadable(file, error)
        if not is_quiet:
            typer.echo(text.partition("\n")[0])
        yield document, text


def unreadable(file: str, error: FormatError) -> FileReport:
    return {"verdict": "unreadable", "subject": file, "why": str(error), "seconds": 0}, f"UNREADABLE: {error}"


def summarize(reports: Sequence[FileReport], junit: Path | None, json: str | None) -> int:
    counts = Counter(document["verdict"] for document, _ in reports)
    verdicts = sorted(counts, key=WORST_FIRST.index)
    write_junit(reports, junit)
    write_document("histories", {"verdict": verdicts[0], "histories": [document for document, _ in reports]}, json)
    if json != "-":
        summary = f"\n{len(reports)} histories: {', '.join(f'{counts[verdict]} {verdict}' for verdict in verdicts)}"
        typer.echo(summary + (". Judge a rejected one alone to see why." if "reject" in counts else ""))
    return EXIT_CODES.get(verdicts[0], USAGE_ERROR)


def write_junit(reports: Sequence[FileReport], path: Path | None) -> None:
    """Write a failure for each rejected history, and an error for each inconclusive or unreadable one."""
    if path is None:
        return
    suite = Element("testsuite", name="raftproof judge history", tests=str(len(reports)))
    for document, text in reports:
        case = SubElement(suite, "testcase", classname="history", name=document["subject"])
        case.set("time", str(document["seconds"]))
        if (verdict := document["verdict"]) != "accept":
            tag = "failure" if verdict == "reject" else "error"
            SubElement(case, tag, type=verdict, message=text.partition("\n")[0]).text = text
    for tag in ("failure", "error"):
        suite.set(f"{tag}s", str(len(suite.findall(f"*/{tag}"))))
    indent(suite)
    xml = tostring(suite, encoding="unicode") + "\n"
    write_file(path, "".join(each if each.isprintable() or each == "\n" else "?" for each in xml))


def report(judgement: Judgement, json: str | None) -> int:
    """Print a judgement, or write it as JSON; return the exit code."""
    write_document("judge", document_of(judgement), json)
    if json != "-":
        typer.echo(str(judgement))
    return EXIT_CODES[judgement.verdict]
