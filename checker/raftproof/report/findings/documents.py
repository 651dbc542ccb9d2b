"""A report of findings for programs: as JSON values, and as JUnit XML."""

from collections.abc import Iterator
from typing import Any
from xml.etree import ElementTree

from raftproof.judgement import document_of
from raftproof.report.findings.content import FindingsReport, JunitCase, ShownReproduction
from raftproof.report.findings.text import finding_lines
from raftproof.report.labels import printable


def report_document(report: FindingsReport) -> dict[str, Any]:
    """Return the fields of every judgement, with the findings and the extent of the test as its `details`."""
    judgement = report.judgement
    findings = [
        {
            "kind": finding.kind,
            "title": finding.main.title,
            "reproductions": [reproduction_document(*each) for each in finding.reproductions.items()],
        }
        for finding in report.findings
    ]
    details = {
        "findings": findings,
        **report.details,
        "left_out": judgement.left_out,
        "statistics": {name.replace(" ", "_"): count for name, count in judgement.statistics.items()},
    }
    return document_of(judgement) | {"details": details}


def reproduction_document(label: str, shown: ShownReproduction) -> dict[str, Any]:
    found = shown.found
    guards = [{"guard": deviation.guard, "request": request} for request, deviation in found.causes]
    return {
        "name": label,
        "rule": found.symptom.rule,
        "reason": shown.reason,
        "causes": guards if found.symptom.kind == "safety" else [],
        "deviations": guards,
        "needs": found.needs,
        "is_repeated": found.is_repeated,
        **shown.details,
        "file": shown.file_name(label) if shown.saved else None,
    }


def cases_of(report: FindingsReport) -> Iterator[JunitCase]:
    judgement = report.judgement
    outcome = {"accept": "", "reject": "failure", "deviates": "failure"}.get(judgement.verdict, "error")
    yield JunitCase("verdict", "verdict", outcome, judgement.headline)
    for finding in report.findings:
        name = f"{finding.number}. {finding.main.title}"
        outcome = "error" if finding.kind == "adapter" else "failure"
        yield JunitCase("findings", name, outcome, finding.main.reason, "\n".join(finding_lines(finding)))
    yield from report.checks
    yield from (JunitCase("left_out", text.partition(": ")[0], "skipped", text) for text in judgement.left_out)


def junit_xml(report: FindingsReport) -> str:
    """Return a test for the verdict, for each finding, and for each part that has run or was left out."""
    judgement = report.judgement
    suite = ElementTree.Element("testsuite", name=printable(judgement.subject), time=f"{judgement.seconds:.3f}")
    for group, name, outcome, message, text in cases_of(report):
        case = ElementTree.SubElement(suite, "testcase", classname=f"raftproof.{group}", name=printable(name))
        if outcome:
            element = ElementTree.SubElement(case, outcome, message=printable(message))
            element.text = "\n".join(map(printable, text.splitlines()))
    suite.set("tests", str(len(suite)))
    for attribute, tag in (("failures", "failure"), ("errors", "error"), ("skipped", "skipped")):
        suite.set(attribute, str(len(suite.findall(f"testcase/{tag}"))))
    root = ElementTree.Element("testsuites")
    root.append(suite)
    ElementTree.indent(root)
    return ElementTree.tostring(root, encoding="unicode", xml_declaration=True) + "\n"
