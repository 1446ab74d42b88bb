"""Registers that User Mode Linux does not know, on machines whose processor has them.

Its kernel 6.1 takes the state of a processor for at most 2696 bytes. Linux itself, which that kernel asks by ptrace(2)
to set the registers of a process, wants them whole, or answers EFAULT. With the tiles of AMX they have 11008 bytes, and
so the first process of a node dies ("ptrace set fp regs failed, errno = 14"). A library that is loaded before the C
library adds what is missing: the state as the process has it, in which no node's program ever uses tiles.
"""

from __future__ import annotations

from kvmha.host import Host

WIDE_REGISTERS = "amx_tile"
"""The word in /proc/cpuinfo of a processor with so many registers."""

COMPILER = "cc"

# Without the C library's headers and start files, which a machine with a compiler may lack. The figures are those of
# linux/ptrace.h and linux/elf.h.
SOURCE = """\
enum { GETREGSET = 0x4204, SETREGSET = 0x4205, XSTATE = 0x202 };
struct part { void *base; unsigned long length; };
extern void *dlsym(void *, const char *);
extern void *memcpy(void *, const void *, unsigned long);
static char state[65536] __attribute__((aligned(64)));

long ptrace(long request, long pid, void *address, void *data)
{
    static long (*next)(long, long, void *, void *);
    struct part whole = { state, sizeof state }, *given = data;
    if (!next)
        next = (long (*)(long, long, void *, void *)) dlsym((void *) -1, "ptrace");
    if (request == SETREGSET && (long) address == XSTATE
        && next(GETREGSET, pid, address, &whole) == 0 && given->length < whole.length) {
        memcpy(state, given->base, given->length);
        data = &whole;
    }
    return next(request, pid, address, data);
}
"""


def is_needed(host: Host) -> bool:
    """Tell whether this machine's processor has more registers than such a kernel can set."""
    return WIDE_REGISTERS in host.read("/proc/cpuinfo").split()


def compiler_error(host: Host) -> str | None:
    """Tell that this machine needs the library and cannot make it, or return None."""
    if host.which(COMPILER) is None and is_needed(host):
        return f"User Mode Linux needs a C compiler on this processor ({WIDE_REGISTERS}) (apt install gcc)"
    return None


def build_library(host: Host, path: str) -> None:
    """Make the library, unless it is there or not needed. Raises CommandError."""
    if host.exists(path) or not is_needed(host):
        return
    host.write(f"{path}.c", SOURCE)
    host.run(COMPILER, "-O2", "-shared", "-fPIC", "-nostdlib", "-o", path, f"{path}.c", timeout=60.0)
