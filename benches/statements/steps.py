"""Decodes the output of trace.cpp with objdump, and counts what a call executes and touches."""

import dataclasses
import re
import struct
import subprocess
import tempfile
from typing import NamedTuple

# The order of glibc's `gregs`, and then the thread pointer.
REGISTERS = "r8 r9 r10 r11 r12 r13 r14 r15 rdi rsi rbp rbx rdx rax rcx rsp rip fs".split()
RIP = REGISTERS.index("rip")
CODE_BYTES = 16
STEP = struct.Struct(f"{len(REGISTERS)}Q{CODE_BYTES}s")
LINE_BYTES = 64
OPERAND_BYTES = {"BYTE": 1, "WORD": 2, "DWORD": 4, "XMMWORD": 16, "YMMWORD": 32, "ZMMWORD": 64}

PREFIXES = re.compile(r"^((lock|bnd|notrack|data16|cs|ds|rex\S*|rep\w*|addr32) +)+")
MEMORY_OPERAND = re.compile(r"(?P<size>\w+) PTR (?:(?P<segment>\w\w):)?\[?(?P<address>[^\],]+)")
TERM = re.compile(r"(?P<sign>-?)(?P<base>\w+)(?:\*(?P<scale>\d))?")
LISTING_LINE = re.compile(r"^ *(?P<offset>\w+):\t(?P<bytes>.*)\t(?P<text>[^#\n]*)", re.MULTILINE)


@dataclasses.dataclass(frozen=True)
class Access:
    """Memory at an offset from a sum of registers, each of which is an index and a scale."""

    registers: tuple[tuple[int, int], ...]
    offset: int
    size: int

    def address(self, values: tuple[int, ...]) -> int:
        total = sum(values[index] * scale for index, scale in self.registers)
        return (total + self.offset) % 2**64


@dataclasses.dataclass(frozen=True)
class Instruction:
    text: str
    length: int
    accesses: tuple[Access, ...]


class Step(NamedTuple):
    registers: tuple[int, ...]
    instruction: Instruction


class Counts(NamedTuple):
    instructions: float
    # The call of the site is one of them.
    taken_jumps: float
    code_lines: float
    data_lines: float


def parse_access(address: str, size: int, length: int) -> Access:
    """Parses an address such as `rax+rcx*8-0x10` in an instruction of `length` bytes."""
    registers = []
    offset = 0
    for term in TERM.finditer(address):
        base = term["base"]
        if base in REGISTERS:
            registers.append((REGISTERS.index(base), int(term["scale"] or 1)))
        else:
            offset += int(term["sign"] + base, 16)
        # Such an address is relative to the next instruction.
        if base == "rip":
            offset += length
    return Access(tuple(registers), offset, size)


def parse_instruction(text: str, length: int) -> Instruction:
    name, _, operands = PREFIXES.sub("", text).partition(" ")
    accesses = []
    if name in ("push", "call"):
        accesses.append(parse_access("rsp-0x8", 8, length))
    if name in ("pop", "ret"):
        accesses.append(parse_access("rsp", 8, length))
    operand = MEMORY_OPERAND.search(operands)
    # A call does not wait for the line of a prefetch.
    if operand and not name.startswith(("nop", "prefetch")):
        segment = "fs+" if operand["segment"] == "fs" else ""
        size = OPERAND_BYTES.get(operand["size"], 8)
        accesses.append(parse_access(segment + operand["address"], size, length))
    return Instruction(text, length, tuple(accesses))


def disassemble(codes: list[bytes]) -> dict[bytes, Instruction]:
    """Returns the instruction with which each code begins."""
    # A code may end within an instruction. These no-ops bring objdump back into step.
    padding = b"\x90" * CODE_BYTES
    command = ["objdump", "-Dz", "-bbinary", "-mi386:x86-64", "-Mintel", "--insn-width=16"]
    with tempfile.NamedTemporaryFile() as file:
        file.write(b"".join(code + padding for code in codes))
        file.flush()
        listing = subprocess.check_output([*command, file.name], text=True)
    instructions = {}
    for line in LISTING_LINE.finditer(listing):
        index, remainder = divmod(int(line["offset"], 16), CODE_BYTES + len(padding))
        if remainder == 0:
            length = len(line["bytes"].split())
            instructions[codes[index]] = parse_instruction(line["text"].strip(), length)
    return instructions


def decode(trace: bytes) -> list[list[Step]]:
    """Returns the steps of each call."""
    codes = {fields[-1] for fields in STEP.iter_unpack(trace)}
    instructions = disassemble(list(codes))
    calls = []
    call: list[Step] = []
    for fields in STEP.iter_unpack(trace):
        if fields[RIP] == 0:
            calls.append(call)
            call = []
        else:
            call.append(Step(fields[:-1], instructions[fields[-1]]))
    return calls


def lines_of(address: int, size: int) -> tuple[int, int]:
    return address // LINE_BYTES, (address + size - 1) // LINE_BYTES


def count(call: list[Step]) -> Counts:
    code_lines: set[int] = set()
    data_lines: set[int] = set()
    taken_jumps = 0
    following = None
    for registers, instruction in call:
        address = registers[RIP]
        if address != following:
            taken_jumps += 1
        following = address + instruction.length
        code_lines.update(lines_of(address, instruction.length))
        for access in instruction.accesses:
            data_lines.update(lines_of(access.address(registers), access.size))
    return Counts(len(call), taken_jumps, len(code_lines), len(data_lines))
