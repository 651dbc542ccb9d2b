"""Explore every behaviour of small clusters: `raftproof check`."""

from typing import Any

from raftproof.common.report import hooks


@hooks.CHECK_HEADLINE.connect
def _check_headline(result: Any) -> str:
    from raftproof.checking.report.text import headline_of

    return headline_of(result)


@hooks.CHECK_TEXT.connect
def _check_text(result: Any) -> str:
    from raftproof.checking.report.api import describe

    return describe(result)
