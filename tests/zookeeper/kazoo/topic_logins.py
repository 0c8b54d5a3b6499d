"""Clients that log in with DIGEST-MD5, as bob or super; and what they may do."""

import hashlib
import re

from wire import CREATE, EXISTS, GET, GET_ACL, PING, SASL, SET, WHO, buffer, create, put, text, watched

REALM, SERVICE = "zk-sasl-md5", "zookeeper/zk-sasl-md5"


def md5(*parts):
    return hashlib.md5(b":".join(part if isinstance(part, bytes) else part.encode() for part in parts))


def answer(challenge, user, password, wrong=None):
    """What a client answers, with a part of it put wrong: (what, by what)."""
    nonce = re.search('nonce="([^"]*)"', challenge)[1]
    secret = md5(md5(user.encode("latin-1"), REALM, password.encode("latin-1")).digest(), nonce, "c").hexdigest()
    response = md5(secret, nonce, "00000001", "c", "auth", md5("AUTHENTICATE", SERVICE).hexdigest()).hexdigest()
    said = (
        f'charset=utf-8,username="{user}",realm="{REALM}",nonce="{nonce}",nc=00000001,cnonce="c",digest-uri="{SERVICE}",'
        f"maxbuf=65536,response={response},qop=auth"
    )
    if wrong:
        assert wrong[0] in said
        said = said.replace(*wrong)
    return said.encode()


def step(t, session, token):
    """One token there and one back."""
    _, err, reader = session.call(SASL, buffer(token))
    back = reader.buffer()
    shown = None if back is None else re.sub('(nonce="|rspauth=)[^",]*', r"\1…", back.decode())
    t.say(f"{session.name}: sasl: {err} {shown}")
    return (back or b"").decode()


def log_in(t, session, user, password, wrong=None):
    t.say(f"{session.name} is {user}, {password}, {wrong}")
    step(t, session, answer(step(t, session, b""), user, password, wrong))


def run(t):
    t.section("logins")
    bob, boss, jane, nobody = (t.connect(name) for name in ("bob", "boss", "jürg", "nobody"))
    log_in(t, bob, "bob", "bob's")
    log_in(t, boss, "boss", "all")
    log_in(t, jane, "jürg", "gehäim")
    for session in (bob, boss, jane, nobody):
        session.tell("who", WHO)
    bob.tell("for himself", CREATE, create("/bob", b"x", [(31, "sasl", "bob")]))
    bob.tell("for whom he is", CREATE, create("/auth", b"x", [(31, "auth", "")]))
    bob.tell("its list", GET_ACL, text("/auth"))
    bob.tell("for who has logged in", CREATE, create("/users", b"x", [(1, "sasl", "users")]))
    for path in ("/bob", "/users"):
        for session in (bob, boss, jane, nobody):
            session.tell(f"get {path}", GET, watched(path))
            session.tell(f"set {path}", SET, put(path, b"y"))
    for wrong in (
        None,
        ("bob", "eve"),
        (REALM + '",nonce', "other" + '",nonce'),
        ("zookeeper/", "hbase/"),
        ("qop=auth", "qop=auth-conf"),
        ("response=", "response=0"),
        ("qop=auth", 'qop=auth,nonce="x"'),
    ):
        session = t.connect("wrong")
        log_in(t, session, "bob", "bob's" if wrong else "hers", wrong)
        session.tell_end()
    for harmless in (
        (",qop=auth", ""),
        ("charset=utf-8,", ""),
        (",", ", "),
        ("username", "USERNAME"),
        ("qop=auth", "qop=auth,x=y"),
        ("nc=00000001", "nc=00000002"),
    ):
        session = t.connect("right")
        log_in(t, session, "bob", "bob's", harmless)
        session.tell("who", WHO)
    step(t, bob, b"")
    bob.tell_end()


def run_required(t):
    """Against a server that serves only those who have logged in."""
    for label, op, body in (("ping", PING, b""), ("exists", EXISTS, watched("/")), ("create", CREATE, create("/x")), ("close", -11, b"")):
        session = t.connect(label)
        _, err, reader = session.call(op, body)
        t.say(f"{label}: {err} {reader.data.hex()}")
    bob, eve = t.connect("bob"), t.connect("eve")
    log_in(t, bob, "bob", "bob's")
    bob.tell("who", WHO)
    log_in(t, eve, "bob", "hers")
