"""A judgement about an adapter for programs: as JSON values, and as JUnit XML."""

from dataclasses import asdict
from typing import Any
from xml.etree import ElementTree

from raftproof.adapter.findings.reproductions import Reproduction
from raftproof.adapter.verdict import AdapterJudgement
from raftproof.judgement import document_of
from raftproof.report.findings import facts
from raftproof.report.findings.files import schedule_name
from raftproof.report.findings.text import finding_lines
from raftproof.report.labels import printable


def judgement_document(judgement: AdapterJudgement) -> dict[str, Any]:
    """Return the fields of every judgement, with the findings and the extent of the test as its `details`."""
    findings = [
        {
            "kind": finding.kind,
            "title": finding.title,
            "reproductions": [reproduction_document(*each) for each in facts.labelled(number, finding)],
        }
        for number, finding in enumerate(judgement.findings, 1)
    ]
    details = {
        "command": judgement.command,
        "findings": findings,
        "questions": judgement.questions,
        "explorations": [asdict(each) | {"bounds": each.bounds.to_dict()} for each in judgement.explorations],
        "sampled": [part._asdict() for part in judgement.sampled],
        "left_out": judgement.left_out,
        "statistics": {name.replace(" ", "_"): count for name, count in judgement.statistics.items()},
        "deviation_kinds": [kind._asdict() | {"count": count} for kind, count in judgement.deviation_counts.items()],
    }
    return document_of(judgement) | {"details": details}


def reproduction_document(label: str, found: Reproduction) -> dict[str, Any]:
    guards = [{"guard": deviation.guard, "request": request} for request, deviation in found.causes]
    return {
        "name": label,
        "rule": found.symptom.rule,
        "reason": facts.reason_of(found),
        "causes": guards if found.symptom.kind == "safety" else [],
        "deviations": guards,
        "needs": found.needs,
        "found_by": found.found_by,
        "is_repeated": found.is_repeated,
        "servers": found.saved.servers,
        "down": found.saved.down,
        "events": found.saved.events,
        "requests": found.requests,
        "file": schedule_name(label, found),
    }


def junit_xml(judgement: AdapterJudgement) -> str:
    """Return a test for each finding and question, each exploration and sampled part, and one for the verdict."""
    suite = ElementTree.Element("testsuite", name=printable(judgement.subject), time=f"{judgement.seconds:.3f}")

    def add(group: str, name: str, outcome: str = "", message: str = "", text: str = "") -> None:
        case = ElementTree.SubElement(suite, "testcase", classname=f"raftproof.{group}", name=printable(name))
        if outcome:
            element = ElementTree.SubElement(case, outcome, message=printable(message))
            element.text = "\n".join(map(printable, text.splitlines()))

    outcome = {"accept": "", "reject": "failure", "deviates": "failure"}.get(judgement.verdict, "error")
    add("verdict", "verdict", outcome, judgement.headline)
    for number, finding in enumerate(judgement.findings, 1):
        text = "\n".join(finding_lines(number, finding, judgement))
        outcome = "error" if finding.kind == "adapter" else "failure"
        add("findings", f"{number}. {finding.title}", outcome, facts.reason_of(finding.main), text)
    for each in judgement.questions:
        add("adapter", each.question, {"yes": "", "no": "error"}.get(each.answer, "skipped"), each.reason, each.advice)
    for exploration in judgement.explorations:
        add("explored", exploration.name, "" if exploration.ending == "complete" else "skipped", exploration.reason)
    for part in () if judgement.findings else judgement.sampled:  # any of them may have met a finding
        add("sampled", part.name)
    for text in judgement.left_out:
        add("left_out", text.partition(": ")[0], "skipped", text)
    suite.set("tests", str(len(suite)))
    for attribute, tag in (("failures", "failure"), ("errors", "error"), ("skipped", "skipped")):
        suite.set(attribute, str(len(suite.findall(f"testcase/{tag}"))))
    root = ElementTree.Element("testsuites")
    root.append(suite)
    ElementTree.indent(root)
    return ElementTree.tostring(root, encoding="unicode", xml_declaration=True) + "\n"
