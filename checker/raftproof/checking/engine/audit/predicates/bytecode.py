"""Executes Python's bytecode on abstract values, along all paths at once.

The instructions differ between versions of Python. An instruction that this module does not know replaces its operands
with unknown values, which can hide a mistake, but never invents one.
"""

import builtins
import dis
import inspect
import re
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from itertools import chain
from types import CodeType, FunctionType
from typing import Any, Final, NamedTuple

from raftproof.checking.engine.audit.predicates.calls import GROWING_METHODS, Keywords, Operations, package_of
from raftproof.checking.engine.audit.predicates.comparisons import Answer, Site, negated, truth_of
from raftproof.checking.engine.audit.predicates.places import Place
from raftproof.checking.engine.audit.predicates.questions import Is
from raftproof.checking.engine.audit.predicates.values import (
    FALSE,
    NONE,
    SLICE,
    UNKNOWN,
    Bag,
    Closure,
    Heap,
    Method,
    Record,
    Value,
    attribute,
    constant,
    forget,
    is_collection,
    item,
    items,
    join,
    only_constant,
    place_of,
    record,
    through_variable,
)

NULL: Final[Value] = (object(),)
"""The empty slot next to a function on the stack."""

NO_KEYWORDS: Final = constant({})

MAX_ROUNDS = 20
MAX_CALLS = 1_000
MAX_CALL_DEPTH = 20
"""A predicate that needs more rounds, calls in a round or nested calls is not examined."""

ONLY_POPS = re.compile(
    "POP_|DELETE_|JUMP|END_FOR|NOP|NOT_TAKEN|RESUME|EXTENDED_ARG|MAKE_CELL|COPY_FREE_VARS|TO_BOOL|RERAISE|RAISE_VARARGS"
)
ONLY_PUSHES = re.compile("GET_LEN|MATCH_")
ENDS_A_PATH = re.compile("RETURN_VALUE|RERAISE|RAISE_VARARGS|JUMP_FORWARD|JUMP_BACKWARD")


class Listing(NamedTuple):
    """The instructions of a function, the position of each offset among them, and the exception handlers."""

    instructions: list[dis.Instruction]
    positions: dict[int, int]
    handlers: list[Any]


@lru_cache(maxsize=1024)
def listing_of(code: CodeType) -> Listing:
    bytecode: Any = dis.Bytecode(code)
    instructions = list(bytecode)
    positions = {instruction.offset: position for position, instruction in enumerate(instructions)}
    return Listing(instructions, positions, bytecode.exception_entries)


class TooComplexError(Exception):
    """The interpretation of a predicate would take too long."""


class Interpreter:
    """Interprets one predicate, together with the user's functions that it calls."""

    def __init__(self, predicate: Callable[..., Any], heap: Heap) -> None:
        self.heap = heap
        self.package = package_of(predicate)
        self._results: dict[Hashable, tuple[Value, list[Answer]]] = {}
        self._running: list[Frame] = []

    def answers(self, evaluate: Callable[[Operations], object]) -> list[Answer]:
        """Return the answers to all tests that `evaluate` causes, once the collections have stopped growing."""
        for _ in range(MAX_ROUNDS):
            self.heap.read.clear()
            self.heap.is_stale = False
            self._results.clear()
            operations = Operations(self, Site(Interpreter.answers.__code__, 0, 0), origin=self)
            try:
                evaluate(operations)
            except TooComplexError:
                break
            if not self.heap.is_stale:
                return operations.answers
        return []

    def run(
        self, function: FunctionType | Closure, arguments: Sequence[Value], keywords: Keywords
    ) -> tuple[Value, list[Answer]]:
        """Return the result of a function, and the answers to its tests."""
        if len(self._results) > MAX_CALLS or len(self._running) > MAX_CALL_DEPTH:
            raise TooComplexError
        closure = function if isinstance(function, Closure) else self._closure_of(function)
        depth = sum(frame.closure.code is closure.code for frame in self._running)
        if depth > 1:
            return UNKNOWN, []
        # A recursive function may descend to any depth, so it may get any value.
        variables = {} if depth else parameters(function, closure.code, arguments, keywords)
        if depth:
            forget(join(*arguments))
        key = (closure, *variables.items())
        if key not in self._results:
            is_helper = bool(self._running) and not set(self._running[0].arguments) <= set(arguments)
            frame = Frame(self, closure, key, arguments, is_helper)
            self._running.append(frame)
            self._results[key] = frame.run(variables)
            self._running.pop()
        return self._results[key]

    def _closure_of(self, function: FunctionType) -> Closure:
        cells = []
        for cell in function.__closure__ or ():
            contents = UNKNOWN
            with suppress(ValueError):  # not bound yet
                contents = constant(cell.cell_contents)
            cells.append(self.heap.bag(id(cell), contents))
        return Closure(function.__code__, tuple(cells), function.__globals__)


def parameters(
    function: FunctionType | Closure, code: CodeType, arguments: Sequence[Value], keywords: Keywords
) -> dict[str, Value]:
    """Return the known values of a function's parameters."""
    positional = code.co_varnames[: code.co_argcount]
    count = code.co_argcount + code.co_kwonlyargcount
    values: dict[str, Value] = {}
    if isinstance(function, FunctionType):
        defaults = dict(zip(positional[::-1], (function.__defaults__ or ())[::-1], strict=False))
        values = {name: constant(value) for name, value in (defaults | (function.__kwdefaults__ or {})).items()}
    values |= {name: value for name, value in keywords.items() if name in code.co_varnames[:count]}
    values |= zip(positional, arguments, strict=False)
    if code.co_flags & inspect.CO_VARARGS:
        values[code.co_varnames[count]] = record(tuple, arguments[code.co_argcount :])
    if code.co_flags & inspect.CO_VARKEYWORDS and keywords.keys() <= set(code.co_varnames[:count]):
        values[parameter_names(code)[-1]] = NO_KEYWORDS
    return values


def parameter_names(code: CodeType) -> Sequence[str]:
    starred = bool(code.co_flags & inspect.CO_VARARGS) + bool(code.co_flags & inspect.CO_VARKEYWORDS)
    return code.co_varnames[: code.co_argcount + code.co_kwonlyargcount + starred]


class State(NamedTuple):
    """The stack and the local variables before an instruction."""

    stack: list[Value]
    variables: dict[str, Value]

    def joined(self, other: State) -> State:
        stack = [join(one, another) for one, another in zip(self.stack, other.stack, strict=False)]
        names = self.variables | other.variables
        return State(stack, {name: join(self.variables.get(name, ()), other.variables.get(name, ())) for name in names})


class Frame:
    """One call of a function. `key` identifies the call, and `is_helper` says that it gets only a part of the input."""

    def __init__(
        self, interpreter: Interpreter, closure: Closure, key: Hashable, arguments: Sequence[Value], is_helper: bool
    ) -> None:
        self.closure = closure
        self.arguments = arguments
        self._interpreter = interpreter
        self._key = key
        self._helper_arguments = tuple(map(place_of, chain(*arguments))) if is_helper else ()
        self._listing = listing_of(closure.code)
        self._cells = dict(zip(closure.code.co_freevars, closure.cells, strict=True))
        self._cells |= {name: interpreter.heap.bag((key, name)) for name in closure.code.co_cellvars}
        self._entries: dict[int, State] = {}
        """For each position at which paths meet, all that the stack and the variables may hold there."""
        self._unexplored: set[int] = set()
        self._operations: dict[int, Operations] = {}
        """The latest operations of each instruction. Those of an earlier pass through a loop knew too few values."""
        self._last_loads: dict[Place | None, int] = {}
        """For each place, the offset of the last reachable instruction that loads it."""
        self._last_variable = ""
        self._result: Value = ()
        self._stack: list[Value] = []
        self._variables: dict[str, Value] = {}

    def run(self, known: Mapping[str, Value]) -> tuple[Value, list[Answer]]:
        """Return the result for the known parameters, and the answers to all tests."""
        code = self.closure.code
        self._variables = {name: known.get(name, UNKNOWN) for name in parameter_names(code)}
        for name in self._variables.keys() & self._cells.keys():
            self._cells[name].add(self._variables[name])
        self._flow(0, [])
        while self._unexplored:
            position = min(self._unexplored)
            self._unexplored.remove(position)
            self._follow(position)
        answers = [self._with_fallback(answer) for done in self._operations.values() for answer in done.answers]
        if code.co_flags & inspect.CO_GENERATOR:
            return (self._yielded(),), answers
        return self._result, answers

    def _with_fallback(self, answer: Answer) -> Answer:
        is_loaded_later = self._last_loads.get(answer.place, 0) > answer.site.offset
        return answer._replace(has_fallback=is_loaded_later) if answer.site.code is self.closure.code else answer

    def _yielded(self) -> Bag:
        return self._interpreter.heap.bag(self._key)

    # Control flow

    def _flow(self, position: int, stack: list[Value]) -> None:
        arriving = State(list(stack), dict(self._variables))
        known = self._entries.get(position)
        self._entries[position] = known.joined(arriving) if known else arriving
        if self._entries[position] != known:
            self._unexplored.add(position)

    def _follow(self, first: int) -> None:
        """Execute instructions from a position, until the path ends or meets another."""
        self._stack = list(self._entries[first].stack)
        self._variables = dict(self._entries[first].variables)
        for position in range(first, len(self._listing.instructions)):
            instruction = self._listing.instructions[position]
            if instruction.is_jump_target and position > first:
                self._flow(position, self._stack)
                return
            for handler in self._listing.handlers:
                if handler.start <= instruction.offset < handler.end:
                    stack = resized(self._stack[: handler.depth], handler.depth + 1 + handler.lasti)
                    self._flow(self._listing.positions[handler.target], stack)
            if instruction.opcode in dis.hasjump:
                continues = self._jump(instruction)
            else:
                continues = True
                self._execute(instruction)
            if not continues or ENDS_A_PATH.match(instruction.opname):
                return

    def _jump(self, instruction: dis.Instruction) -> bool:
        """Follow a jump if it may be taken, and return whether the next instruction may follow instead."""
        name = instruction.opname
        top = self._stack[-1] if self._stack else UNKNOWN
        condition = self._at(instruction).equals(top, NONE, Is) if name.endswith("_NONE") else top
        is_negated = name.endswith("_NOT_NONE") or "_IF_FALSE" in name
        jumps = truth_of(negated(condition) if is_negated else condition) if "_IF_" in name else None
        size = len(self._stack)
        if jumps is not False:
            stack = resized(self._stack, size + effect_of(instruction, jump=True))
            self._flow(self._listing.positions[instruction.argval], stack)
        self._stack = resized(self._stack, size + effect_of(instruction, jump=False))
        if name == "FOR_ITER":
            self._stack[-1] = items(top)
        elif name == "SEND":  # of `yield from`
            self._stack[-1] = items(self._stack[-2])
        return jumps is not True

    # Instructions

    def _execute(self, instruction: dis.Instruction) -> None:
        name = instruction.opname
        if "_FAST" in name and not name.startswith("DELETE"):
            self._access_variables(instruction)
        elif handler := getattr(self, f"_{name.lower()}", None):
            handler(instruction)
        else:
            self._apply_unknown(instruction)
        if "LOAD_" in name:
            for place in map(place_of, chain(*self._stack[-2:])):  # one instruction may load two variables
                self._last_loads[place] = max(instruction.offset, self._last_loads.get(place, 0))

    def _apply_unknown(self, instruction: dis.Instruction) -> None:
        effect = effect_of(instruction)
        size = len(self._stack) + effect
        if not (ONLY_POPS.match(instruction.opname) or ONLY_PUSHES.match(instruction.opname)):
            has_result = not instruction.opname.startswith("STORE_")
            for operand in self._pop(max(1, has_result - effect)):
                forget(operand)
        self._stack = resized(self._stack, size)

    def _pop(self, count: int) -> list[Value]:
        """Remove values from the stack, and return them with the topmost last."""
        first = max(0, len(self._stack) - count)
        popped = self._stack[first:]
        del self._stack[first:]
        return [UNKNOWN] * (count - len(popped)) + popped

    def _operands(self, instruction: dis.Instruction) -> list[Value]:
        """Pop the operands of an instruction that has one result."""
        return self._pop(1 - effect_of(instruction))

    def _at(self, instruction: dis.Instruction) -> Operations:
        code = self.closure.code
        line = (instruction.positions and instruction.positions.lineno) or code.co_firstlineno
        site = Site(code, instruction.offset, line, self._last_variable, self._helper_arguments)
        self._last_variable = ""
        self._operations[site.offset] = Operations(self._interpreter, site, (self._key, site.offset))
        return self._operations[site.offset]

    def _access_variables(self, instruction: dis.Instruction) -> None:
        """Load or store local variables. One instruction may combine two accesses."""
        names = instruction.argval if isinstance(instruction.argval, tuple) else (instruction.argval,)
        for access, name in zip(re.findall("(LOAD|STORE)_FAST", instruction.opname), names, strict=True):
            if access == "LOAD":
                self._load(name, self._variables.get(name, ()))
            else:
                (self._variables[name],) = self._pop(1)

    def _load_deref(self, instruction: dis.Instruction) -> None:
        self._load(instruction.argval, self._cells[instruction.argval].read())

    def _load(self, name: str, value: Value) -> None:
        self._last_variable = name
        self._stack.append(through_variable(value, name))

    def _store_deref(self, instruction: dis.Instruction) -> None:
        self._cells[instruction.argval].add(*self._pop(1))

    def _load_const(self, instruction: dis.Instruction) -> None:
        self._stack.append(constant(instruction.argval))

    _load_small_int = _load_const

    def _load_common_constant(self, instruction: dis.Instruction) -> None:
        """Python 3.15 loads None, True and -1 in this way. In 3.14, `argval` is only the number of a built-in name."""
        is_literal = instruction.argrepr == repr(instruction.argval) and not callable(instruction.argval)
        self._stack.append(constant(instruction.argval) if is_literal else UNKNOWN)

    def _load_global(self, instruction: dis.Instruction) -> None:
        name = instruction.argval
        variables = self.closure.variables if name in self.closure.variables else vars(builtins)
        # The variable stays on top, since `module.function(...)` goes on to load its attribute.
        self._stack += [NULL] * (effect_of(instruction) - 1)
        self._stack.append(constant(variables[name]) if name in variables else UNKNOWN)

    def _load_attr(self, instruction: dis.Instruction) -> None:
        self._stack.append(attribute(self._pop(1)[0], instruction.argval))
        self._stack += [NULL] * effect_of(instruction)

    def _import_name(self, instruction: dis.Instruction) -> None:
        level, names = map(only_constant, self._pop(2))
        module = sys.modules.get(instruction.argval if names else instruction.argval.partition(".")[0])
        self._stack.append(constant(module) if module and level == 0 else UNKNOWN)

    def _import_from(self, instruction: dis.Instruction) -> None:
        self._stack.append(attribute(self._stack[-1], instruction.argval))

    def _push_null(self, _: dis.Instruction) -> None:
        self._stack.append(NULL)

    def _copy(self, instruction: dis.Instruction) -> None:
        if instruction.argval == 1:  # each alternative of a pattern tests a copy of the subject
            self._last_variable = "match"
        self._stack.append(self._stack[-instruction.argval])

    def _swap(self, instruction: dis.Instruction) -> None:
        self._stack[-1], self._stack[-instruction.argval] = self._stack[-instruction.argval], self._stack[-1]

    def _return_value(self, _: dis.Instruction) -> None:
        self._result = join(self._result, *self._pop(1))

    def _return_generator(self, _: dis.Instruction) -> None:
        self._stack.append(UNKNOWN)

    def _yield_value(self, _: dis.Instruction) -> None:
        self._yielded().add(*self._pop(1))
        self._stack.append(UNKNOWN)

    def _get_iter(self, instruction: dis.Instruction) -> None:
        self._stack += self._stack[-1:] * effect_of(instruction)

    _get_yield_from_iter = _get_iter

    # Tests

    def _unary_not(self, _: dis.Instruction) -> None:
        self._stack.append(negated(*self._pop(1)))

    def _compare_op(self, instruction: dis.Instruction) -> None:
        one, other = self._pop(2)
        operations = self._at(instruction)
        if instruction.argval in ("==", "!="):
            self._push_result(operations.equals(one, other), is_negated=instruction.argval == "!=")
            return
        if is_collection(one, (set, frozenset)) or is_collection(other, (set, frozenset)):
            operations.overlaps(one, other)
        self._stack.append(UNKNOWN)

    def _is_op(self, instruction: dis.Instruction) -> None:
        one, other = self._pop(2)
        self._push_result(self._at(instruction).equals(one, other, Is), bool(instruction.arg))

    def _contains_op(self, instruction: dis.Instruction) -> None:
        element, collection = self._pop(2)
        self._push_result(self._at(instruction).contains(collection, element), bool(instruction.arg))

    def _push_result(self, result: Value, is_negated: bool) -> None:
        self._stack.append(negated(result) if is_negated else result)

    def _match_class(self, instruction: dis.Instruction) -> None:
        subject, kind, keywords = self._pop(3)
        if self._at(instruction).is_instance(subject, kind) == FALSE:
            self._stack.append(NONE)
            return
        names = getattr(only_constant(kind), "__match_args__", ())[: instruction.argval]
        fields = resized([attribute(subject, name) for name in names], instruction.argval)
        fields += [attribute(subject, name) for name in only_constant(keywords)]
        self._stack.append(join(record(tuple, fields), NONE))

    # Calls

    def _make_function(self, _: dis.Instruction) -> None:
        code = only_constant(*self._pop(1))
        cells = tuple(self._cells[name] for name in code.co_freevars)
        self._stack.append((Closure(code, cells, self.closure.variables),))

    def _set_function_attribute(self, _: dis.Instruction) -> None:
        self._stack.append(self._pop(2)[-1])

    def _call_kw(self, instruction: dis.Instruction) -> None:
        self._call(instruction, only_constant(*self._pop(1)))

    def _call(self, instruction: dis.Instruction, names: Sequence[str] = ()) -> None:
        callee, *arguments = (value for value in self._pop(instruction.argval + 2) if value != NULL)
        count = len(arguments) - len(names)
        keywords = dict(zip(names, arguments[count:], strict=True))
        self._stack.append(self._at(instruction).call(callee, arguments[:count], keywords))

    def _call_function_ex(self, instruction: dis.Instruction) -> None:
        """Call `callee(*arguments, **keywords)`, as a decorator does."""
        callee, arguments, *keywords = (value for value in self._operands(instruction) if value != NULL)
        is_known = len(arguments) == 1 and isinstance(arguments[0], Record) and not any(map(items, keywords))
        # Unknown arguments must not leave a parameter at its default.
        fields = arguments[0].fields if is_known else [UNKNOWN] * 10
        if only_constant(callee) is chain or all(isinstance(part, Method) and part.name == "union" for part in callee):
            fields = [items(arguments)]
        self._stack.append(self._at(instruction).call(callee, fields))

    # Collections

    def _build_tuple(self, instruction: dis.Instruction) -> None:
        self._stack.append(record(tuple, self._operands(instruction)))

    def _build_string(self, instruction: dis.Instruction) -> None:
        self._operands(instruction)
        self._stack.append(record(str, ()))

    def _format_simple(self, instruction: dis.Instruction) -> None:
        self._stack.append(self._at(instruction).text_of(*self._pop(1)))

    def _build_slice(self, instruction: dis.Instruction) -> None:
        self._operands(instruction)
        self._stack.append(SLICE)

    def _build_list(self, instruction: dis.Instruction) -> None:
        kind = list if instruction.opname == "BUILD_LIST" else set
        self._stack.append(self._at(instruction).collection(join(*self._operands(instruction)), kind))

    _build_set = _build_list

    def _build_map(self, instruction: dis.Instruction) -> None:
        operands = self._operands(instruction)
        self._stack.append(self._at(instruction).mapping(dict, join(*operands[::2]), join(*operands[1::2])))

    def _list_append(self, instruction: dis.Instruction) -> None:
        """Add to the collection that a comprehension or a display is building further down the stack."""
        added, *values = self._pop(-effect_of(instruction))
        is_one = instruction.opname.endswith(("_APPEND", "_ADD"))
        for bag in self._stack[-instruction.argval]:
            if isinstance(bag, Bag):
                bag.add(added if is_one else items(added))
            if isinstance(bag, Bag) and bag.values:
                bag.values.add(values[0] if values else item(added, None))

    _set_add = _map_add = _list_extend = _set_update = _dict_update = _dict_merge = _list_append

    def _call_intrinsic_1(self, instruction: dis.Instruction) -> None:
        if instruction.argrepr == "INTRINSIC_LIST_TO_TUPLE":
            self._stack.append(self._at(instruction).collection(items(*self._pop(1)), tuple))
        else:
            self._apply_unknown(instruction)

    def _unpack_sequence(self, instruction: dis.Instruction) -> None:
        (sequence,) = self._pop(1)
        is_mapping = is_collection(sequence, (dict, Counter, defaultdict))
        self._stack += [items(sequence) if is_mapping else item(sequence, i) for i in range(instruction.argval)][::-1]

    def _unpack_ex(self, instruction: dis.Instruction) -> None:
        members = items(*self._pop(1))
        after, before = divmod(instruction.argval, 256)
        self._stack += [*[members] * after, self._at(instruction).collection(members, list), *[members] * before]

    def _binary_slice(self, instruction: dis.Instruction) -> None:
        self._stack.append(self._at(instruction).subscript(self._pop(3)[0], SLICE))

    def _subscript(self, instruction: dis.Instruction) -> None:
        collection, index = self._pop(2)
        following = self._listing.instructions[self._listing.positions[instruction.offset] + 1]
        if following.argval in GROWING_METHODS and is_collection(collection, (defaultdict,)):  # this adds the key
            self._at(instruction).store(collection, index, ())
        self._stack.append(self._at(instruction).subscript(collection, index))

    def _store_subscr(self, instruction: dis.Instruction) -> None:
        value, collection, index = self._pop(3)
        self._at(instruction).store(collection, index, value)

    def _binary_op(self, instruction: dis.Instruction) -> None:
        if instruction.argrepr == "[]":
            self._subscript(instruction)
        else:
            self._stack.append(self._at(instruction).binary(instruction.argrepr, *self._pop(2)))


def effect_of(instruction: dis.Instruction, jump: bool | None = None) -> int:
    return dis.stack_effect(instruction.opcode, instruction.arg, jump=jump)


def resized(stack: list[Value], size: int) -> list[Value]:
    """Return a stack without its topmost values, or with unknown values on top."""
    return stack[: max(0, size)] + [UNKNOWN] * (size - len(stack))
