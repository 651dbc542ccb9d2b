"""The output of `judge history` and `judge trace`, which report a single judgement."""

from raftproof.cli.output import print_text, write_document
from raftproof.judging.judgement import Judgement, document_of
from raftproof.judging.report.judgements import judgement_text


def print_judgement(judgement: Judgement, not_covered: str, json_target: str | None, verbose: bool) -> None:
    write_document("judge", document_of(judgement), json_target)
    print_text(judgement_text(judgement, not_covered, is_brief=not verbose), json_target)
