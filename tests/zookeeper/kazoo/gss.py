"""The calling side of GSS-API, straight from MIT's library: for what no client can be made to say with a ticket."""

from ctypes import CDLL, Structure, byref, c_char_p, c_size_t, c_uint32, c_void_p, cast, string_at

LIBRARY = CDLL("libgssapi_krb5.so.2")
MUTUAL, INTEGRITY = 2, 32


class Buffer(Structure):
    _fields_ = [("length", c_size_t), ("value", c_void_p)]

    def bytes(self):
        return string_at(self.value, self.length) if self.length else b""


def lent(data):
    return byref(Buffer(len(data), cast(c_char_p(data), c_void_p)))


def call(name, *arguments):
    minor = c_uint32()
    major = getattr(LIBRARY, name)(byref(minor), *arguments)
    assert major in (0, 1), f"{name}: {major:#x}, {minor.value:#x}"


class Context:
    """One login at a service, with the tickets in a cache."""

    def __init__(self, cache, service, flags):
        self.context, self.target, self.flags = c_void_p(), c_void_p(), flags
        call("gss_krb5_ccache_name", cache.encode(), None)
        call("gss_import_name", lent(service.encode()), c_void_p.in_dll(LIBRARY, "GSS_KRB5_NT_PRINCIPAL_NAME"), byref(self.target))

    def step(self, token=b""):
        output = Buffer()
        call("gss_init_sec_context", None, byref(self.context), self.target, None, self.flags, 0, None, lent(token), None, byref(output), None, None)
        return output.bytes()

    def wrap(self, message):
        output = Buffer()
        call("gss_wrap", self.context, 0, 0, lent(message), None, byref(output))
        return output.bytes()

    def unwrap(self, token):
        output = Buffer()
        call("gss_unwrap", self.context, lent(token), byref(output), None, None)
        return output.bytes()
