"""The coffee can (Gries, "The science of programming", 1981).

Repeatedly take two beans from a can. If they have the same colour, put a black bean in; otherwise put the white bean
back. The last bean is white if and only if the initial number of white beans was odd.
"""

from typing import NamedTuple

from raftproof import always_step, eventually, leads_to, shared_variables

BEANS = 100


class Can(NamedTuple):
    black: int
    white: int


def take_two(can):
    if can.black >= 2 or (can.black and can.white):
        yield Can(can.black - 1, can.white)
    if can.white >= 2:
        yield Can(can.black + 1, can.white - 2)


SYSTEM = shared_variables(
    (Can(black, beans - black) for beans in range(1, BEANS + 1) for black in range(beans + 1)), {"take two": take_two}
)
PROPERTIES = [
    always_step("Fewer beans", lambda can, _, step: sum(step.state) < sum(can)),
    always_step("The same parity", lambda can, _, step: step.state.white % 2 == can.white % 2),
    eventually("One bean is left", lambda can: sum(can) == 1),
    leads_to("Odd ends white", lambda can: can.white % 2 == 1, lambda can: can == (0, 1)),
    leads_to("Even ends black", lambda can: can.white % 2 == 0, lambda can: can == (1, 0)),
]
