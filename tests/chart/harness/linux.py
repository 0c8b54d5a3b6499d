"""System calls that Python 3.11 does not wrap."""

import ctypes
import os

NEWNS, NEWUTS, NEWIPC, NEWPID, NEWNET = 0x20000, 0x4000000, 0x8000000, 0x20000000, 0x40000000
RDONLY, REMOUNT, BIND, REC, PRIVATE = 0x1, 0x20, 0x1000, 0x4000, 0x40000
DETACH = 2
SET_PDEATHSIG, CAPBSET_DROP, SET_NO_NEW_PRIVS = 1, 24, 38

LIBC = ctypes.CDLL(None, use_errno=True)


def call(name, *arguments):
    converted = [ctypes.c_ulong(it) if isinstance(it, int) else it and os.fsencode(it) for it in arguments]
    if getattr(LIBC, name)(*converted) != 0:
        error = ctypes.get_errno()
        raise OSError(error, f"{name}{arguments}: {os.strerror(error)}")


def mount(source, target, kind=None, flags=0, options=None):
    call("mount", source, target, kind, flags, options)


def prctl(option, value):
    call("prctl", option, value, 0, 0, 0)


def wait_for_exit(pid):
    """Returns the exit status as a shell reports it."""
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    return code if code >= 0 else 128 - code
