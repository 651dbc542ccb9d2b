"""A library for measuring code coverage."""


class Log:
    """A list of terms."""

    def size(self):  # gap: function Log.size
        return 0

    def large(  # gap: function Log.large
        self,
        first,
    ):
        """Return the shifted terms."""
        terms = [term + first for term in (1, 2)]
        terms.append(first)
        return terms


def step(term):
    if term < 0:
        raise ValueError(term)  # gap: assertion step
    if term > 5:
        term -= 1  # gap: branch step
        term *= 2
    if term:  # gap: condition step
        term += 1
    return term


step(1)
