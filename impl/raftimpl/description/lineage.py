"""The base classes against which a design's mistakes are explained.

A user writes a design as a subclass of `Raft`, and a change to it as a subclass of the design. A report should show
what the design would have done, since the design itself differs from Raft on purpose.
"""

from typing import NamedTuple

from raftimpl.core.raft import Raft
from raftimpl.design import Design


class BaseClass(NamedTuple):
    """A class from which a variant is derived."""

    rules: type[Raft]
    may_be_mixin: bool
    """Whether it is only one of several unrelated base classes, none of which is known to be the design."""

    @property
    def design_name(self) -> str:
        """The name of the class, or no text if its rules are Raft's own."""
        return "" if is_ours(self.rules) else self.rules.__name__


def lineage_of(rules: type[Raft]) -> list[BaseClass]:
    """Return the main base class of `rules`, then that of this base class, and so on, up to the standard rules.

    Of several base classes, the main one is the last that is declared as a design, or else the last, since Python's
    convention puts mixins first. The other base classes count as part of the class that combines them.
    """
    if is_ours(rules):
        return []
    bases = [base for base in rules.__bases__ if issubclass(base, Raft)]
    main = max(reversed(bases), key=lambda base: (is_declared_design(base), not is_ours(base)))
    has_rival = any("__mutant__" not in vars(base) and not issubclass(main, base) for base in bases)
    return [BaseClass(main, has_rival and not is_declared_design(main)), *lineage_of(main)]


def is_ours(definition: object) -> bool:
    """Return whether a class or a rule belongs to `Raft` or to one of our base classes for designs."""
    return getattr(definition, "__module__", "").startswith("raftimpl.")


def is_declared_design(rules: type[Raft]) -> bool:
    return issubclass(rules, Design) or any(getattr(rules, name, None) for name in ("waivers", "omits"))
