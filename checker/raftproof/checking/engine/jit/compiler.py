"""Compiles kernels with numba, into the object files that `object_files` describes."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from itertools import count
from typing import Any

import llvmlite.binding as llvm
import numba
from llvmlite import ir
from numba.core import cgutils, config, types
from numba.core.registry import cpu_target
from numba.extending import intrinsic

from raftproof.checking.engine.jit.object_files import FINISHED, ObjectFile, target_machine

Function = Callable[..., Any]

OPTIONS: dict[str, object] = {"error_model": "numpy"}
if hasattr(cpu_target.options, "_nrt"):  # a private option: without it, the kernels count references and are slower
    OPTIONS["_nrt"] = False

WORD = ir.IntType(64)

# The words of an array object that follow Python's header. They are part of numpy's binary interface.
ARRAY_DATA = object.__basicsize__ // 8
ARRAY_SHAPE = ARRAY_DATA + 2
ARRAY_STRIDES = ARRAY_DATA + 3


@contextmanager
def jit_enabled() -> Iterator[None]:
    """Override NUMBA_DISABLE_JIT, which users set to debug their own code. Our searches would take far too long."""
    before = config.DISABLE_JIT
    config.DISABLE_JIT = 0
    try:
        yield
    finally:
        config.DISABLE_JIT = before


@jit_enabled()
def compile_kernel(function: Function, arguments: tuple[Any, ...]) -> ObjectFile:
    """Compile a function for the types of the given arguments. It must return an integer or None."""
    compiled = callable_by_kernels(function)
    unpack = unpacker(numba.typeof(arguments))

    def entry(words):
        result = compiled(*unpack(words))
        words[0] = as_word(result)
        return FINISHED

    callback = numba.cfunc(types.int64(numba.types.CPointer(types.int64)), **OPTIONS)(entry)
    module = llvm.parse_assembly(callback.inspect_llvm())
    for symbol in (*module.functions, *module.global_variables):
        if not symbol.is_declaration and symbol.name != callback.native_name:
            symbol.linkage = "internal"
    # Remove the copies of inlined functions, and the handling of impossible exceptions, which needs numba's runtime.
    machine = target_machine()
    passes = llvm.create_new_module_pass_manager()
    passes.add_ipsccp_pass()
    passes.add_simplify_cfg_pass()
    passes.add_global_dead_code_eliminate_pass()
    passes.run(module, llvm.create_pass_builder(machine, llvm.create_pipeline_tuning_options()))
    declared = [symbol.name for symbol in (*module.functions, *module.global_variables) if symbol.is_declaration]
    imports = [name for name in declared if not name.startswith("llvm.")]
    return ObjectFile(callback.native_name, imports, machine.emit_object(module))


@cache
@jit_enabled()
def start_runtime() -> None:
    """Make the symbols of numba's runtime library known to LLVM, which numba does before it first compiles."""
    numba.njit(lambda: None)()


def unpacker(arguments_type: Any) -> Any:
    """Return the inverse of `machine_code.flatten`: a function from the words to a tuple of the given type."""

    @intrinsic
    def unpack(typing_context, words):
        del typing_context

        def generate(context, builder, _, arguments):
            positions = count(1)

            def word_at(address: Any, position: int) -> Any:
                return builder.load(builder.gep(builder.inttoptr(address, WORD.as_pointer()), [WORD(position)]))

            def value_of(kind: Any) -> Any:
                if isinstance(kind, numba.types.BaseTuple):
                    return context.make_tuple(builder, kind, [value_of(item) for item in kind])
                word = builder.load(builder.gep(arguments[0], [WORD(next(positions))]))
                if not isinstance(kind, types.Array):
                    return context.cast(builder, word, types.int64, kind)
                array = context.make_array(kind)(context, builder)
                context.populate_array(
                    array,
                    data=builder.inttoptr(word_at(word, ARRAY_DATA), array.data.type),
                    shape=[word_at(word_at(word, ARRAY_SHAPE), axis) for axis in range(kind.ndim)],
                    strides=[word_at(word_at(word, ARRAY_STRIDES), axis) for axis in range(kind.ndim)],
                    itemsize=kind.dtype.bitwidth // 8,
                    meminfo=None,
                )
                return array._getvalue()

            return value_of(arguments_type)

        return arguments_type(words), generate

    return unpack


@intrinsic
def as_word(typing_context, result):
    """Convert the result of a kernel to an int64. None becomes 0."""
    del typing_context

    def generate(context, builder, _, arguments):
        return WORD(0) if result == types.none else context.cast(builder, arguments[0], result, types.int64)

    return types.int64(result), generate


@jit_enabled()
def callable_by_kernels(function: Function, **options: bool) -> Function:
    """Return a function that only kernels may call. It has no wrappers for Python or C, which take long to compile."""
    compiled: Function = numba.njit(function, no_cpython_wrapper=True, no_cfunc_wrapper=True, **OPTIONS, **options)
    return compiled


def inlined(function: Function) -> Function:
    """Return a function that LLVM inlines into kernels, whereas numba would compile it again for each call."""
    return callable_by_kernels(function, forceinline=True)


def inlined_prefetch() -> Function:
    return inlined(lambda array, position: prefetch(array, position))


@intrinsic
def prefetch(typing_context, array, position):
    """Emit the processor's prefetch instruction for `array[position]`, which numba does not offer."""
    del typing_context

    def generate(context, builder, signature, arguments):
        start = context.make_array(signature.args[0])(context, builder, arguments[0]).data
        address = builder.bitcast(builder.gep(start, [arguments[1]]), ir.IntType(8).as_pointer())
        number = ir.IntType(32)
        fetch = ir.FunctionType(ir.VoidType(), [address.type, number, number, number])
        function = cgutils.get_or_insert_function(builder.module, fetch, "llvm.prefetch.p0")
        for_reading = number(0)
        keep_longest = number(3)
        data = number(1)
        builder.call(function, [address, for_reading, keep_longest, data])
        return context.get_dummy_value()

    return types.void(array, position), generate
