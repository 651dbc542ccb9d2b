"""JUnit XML, which CI systems display as test results."""

from collections.abc import Iterable
from typing import NamedTuple
from xml.etree import ElementTree

from raftproof.common.verdict import NEGATIVE, Conclusion
from raftproof.common.wording import printable


class JunitCase(NamedTuple):
    """One test case in a JUnit report."""

    group: str
    name: str
    outcome: str = ""
    """Either "failure", "error" or "skipped"; empty if the test passed."""
    message: str = ""
    text: str = ""
    verdict: str = ""
    """The verdict, which is written as the `type` attribute of the <failure>, <error> or <skipped> element."""
    seconds: float | None = None
    has_caveats: bool = False
    """Whether to show the message even though the test passed."""


def junit_outcome(conclusion: Conclusion) -> str:
    """Return the JUnit outcome for a conclusion: "" if it passed, "failure" if a bug was found, and else "error"."""
    if conclusion.is_positive:
        return ""
    return "failure" if conclusion.verdict in (*NEGATIVE, "deviates") else "error"


def junit_xml(name: str, seconds: float, cases: Iterable[JunitCase]) -> str:
    """Return a document with one test suite. Control characters are replaced, because XML cannot represent them."""
    root = ElementTree.Element("testsuites")
    suite = ElementTree.SubElement(root, "testsuite", name=printable(name), time=f"{seconds:.3f}")
    for case in cases:
        test = ElementTree.SubElement(suite, "testcase", classname=f"raftproof.{case.group}", name=printable(case.name))
        if case.seconds is not None:
            test.set("time", f"{case.seconds:.3f}")
        if case.outcome:
            outcome = ElementTree.SubElement(test, case.outcome, message=printable(case.message))
            outcome.text = "\n".join(map(printable, case.text.splitlines()))
            if case.verdict:
                outcome.set("type", case.verdict)
        elif case.has_caveats:
            ElementTree.SubElement(test, "system-out").text = printable(case.message)
    suite.set("tests", str(len(suite)))
    for attribute, tag in (("failures", "failure"), ("errors", "error"), ("skipped", "skipped")):
        suite.set(attribute, str(len(suite.findall(f"testcase/{tag}"))))
    ElementTree.indent(root)
    return ElementTree.tostring(root, encoding="unicode", xml_declaration=True) + "\n"
