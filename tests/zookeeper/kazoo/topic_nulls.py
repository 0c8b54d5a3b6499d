"""Every string and every buffer of every request may be null: clients send what is empty so, or what nobody set."""

from wire import *  # noqa: F403 - the protocol's words

NO_SCHEME, NO_ID, NEITHER = [(31, None, "anyone")], [(31, "world", None)], [(31, None, None)]
CREATES = ((CREATE, PERSISTENT, None), (CREATE2, PERSISTENT, None), (CREATE_CONTAINER, CONTAINER, None), (CREATE_TTL, TTL, 60000))


def run(t):
    t.section("nulls: writes")
    a = t.connect("n")
    a.tell("a node", CREATE, create("/n", b"data"))

    def tell_error(label, op, body):
        """Not with what else may be in such an answer, nor with its zxid."""
        _, err, _ = a.call(op, body)
        t.say(f"{label}: {err}")

    for op, flags, ttl in CREATES:
        a.tell(f"create {op}: path", op, create(None, b"", OPEN, flags, ttl))
        a.tell(f"create {op}: data", op, create(f"/n/{op}", None, OPEN, flags, ttl))
        for name, acl in (("access list", None), ("scheme", NO_SCHEME), ("id", NO_ID), ("scheme and id", NEITHER), ("auth", [(31, "auth", None)]),
                          ("digest", [(31, "digest", None)]), ("ip", [(31, "ip", None)])):  # fmt: skip
            a.tell(f"create {op}: {name}", op, create(f"/n/{op}-{name}", b"", acl, flags, ttl))
    a.tell("delete", DELETE, delete(None))
    a.tell("set: path", SET, put(None, b"x"))
    a.tell("set: data", SET, put("/n", None))
    a.tell("what it left", GET, watched("/n"))
    a.tell("set acl: path", SET_ACL, set_acl(None, OPEN))
    for name, acl in (("access list", None), ("scheme", NO_SCHEME), ("id", NO_ID)):
        a.tell(f"set acl: {name}", SET_ACL, set_acl("/n", acl))

    t.section("nulls: in a multi")
    for name, operation in (
        ("create", (CREATE, create(None))), ("create: data", (CREATE, create("/n/m", None))),
        ("create: id", (CREATE, create("/n/m2", b"", NO_ID))), ("create2", (CREATE2, create(None))),
        ("container", (CREATE_CONTAINER, create(None, b"", OPEN, CONTAINER))), ("ttl", (CREATE_TTL, create(None, b"", OPEN, TTL, 60000))),
        ("delete", (DELETE, delete(None))), ("set", (SET, put(None))), ("set: data", (SET, put("/n", None))), ("check", (CHECK, delete(None, 0))),
    ):  # fmt: skip
        a.tell(name, MULTI, multi(operation))
        a.tell(f"{name}, after another", MULTI, multi((SET, put("/n", b"0")), operation))
    a.tell("the node after all", GET, watched("/n"))
    if len(t.addresses) == 1:  # a Java follower never gives an answer
        tell_error("create: acl", MULTI, multi((CREATE, create("/n/m2", b"", None))))

    t.section("nulls: reads")
    for name, op, body in (
        ("exists", EXISTS, watched(None)), ("exists, watched", EXISTS, watched(None, True)), ("get", GET, watched(None)),
        ("get, watched", GET, watched(None, True)), ("get acl", GET_ACL, text(None)), ("children", CHILDREN, watched(None)),
        ("children, watched", CHILDREN, watched(None, True)), ("children2", CHILDREN2, watched(None)), ("sync", SYNC, text(None)),
        ("ephemerals", EPHEMERALS, text(None)), ("all children", ALL_CHILDREN, text(None)), ("who", WHO, b""),
    ):  # fmt: skip
        a.tell(name, op, body)
    tell_error("several: get", MULTI_READ, multi((GET, watched(None))))
    tell_error("several: children", MULTI_READ, multi((GET, watched("/n")), (CHILDREN, watched(None))))

    t.section("nulls: watches")
    nothing = vector(None, text)
    a.tell("set watches: lists", SET_WATCHES, long(0) + nothing * 3, xid=-8)
    a.tell("set watches 2: lists", SET_WATCHES2, long(0) + nothing * 5, xid=-8)
    none, one = vector([], text), vector([None], text)
    for place in range(3):
        a.tell(f"set watches: path {place}", SET_WATCHES, long(0) + b"".join(one if n == place else none for n in range(3)), xid=-8)
    for place in range(5):
        a.tell(f"set watches 2: path {place}", SET_WATCHES2, long(0) + b"".join(one if n == place else none for n in range(5)), xid=-8)
    for mode in (0, 1):
        a.tell(f"add watch {mode}", ADD_WATCH, text(None) + integer(mode))
    for kind in range(1, 6):
        a.tell(f"check watches {kind}", CHECK_WATCHES, text(None) + integer(kind))
        a.tell(f"remove watches {kind}", REMOVE_WATCHES, text(None) + integer(kind))
    a.tell("nobody stumbles over them", SET, put("/n", b"1"))
    a.tell("nor over new ones", CREATE, create("/n/last"))
    a.flush()
    tell_error("reconfig", RECONFIG, buffer(None) * 3 + long(-1))

    t.section("nulls: who it is")
    a.tell("ip", AUTH, integer(0) + text("ip") + buffer(None), xid=-4)
    a.tell("who", WHO)
    a.tell_last("sasl", SASL, buffer(None))
    a.tell_last("digest", AUTH, integer(0) + text("digest") + buffer(None), xid=-4)
    a.tell_last("scheme", AUTH, integer(0) + text(None) + buffer(b"ann:word"), xid=-4)
    a.tell("end", CLOSE)
    t.connect("no password", password=None)
    a = t.connect("b")
    a.drop()
    t.connect("no password for a session", password=None, session=a.session)
