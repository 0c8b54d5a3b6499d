"""Clients that log in with Kerberos, rightly and wrongly; and what they may do. Their tickets are in the folder $TICKETS."""

import os

from gss import INTEGRITY, MUTUAL, Context
from wire import CREATE, GET, GET_ACL, SASL, WHO, buffer, create, text, watched

NO_LAYER = b"\1\0\0\0"


def context(user, service="zookeeper/localhost", flags=MUTUAL | INTEGRITY):
    return Context(f"{os.environ['TICKETS']}/{user.replace('/', '_')}.tickets", service, flags)


def step(t, session, token):
    """One token there and one back."""
    _, err, reader = session.call(SASL, buffer(token))
    back = reader.buffer()
    t.say(f"{session.name}: sasl: {err} {back and 'a token'}")
    return back


def log_in(t, name, user, flags=MUTUAL | INTEGRITY, choice=NO_LAYER, harm=lambda token: token):
    """A session that has gone through all steps, and the ticket that it has shown."""
    session, own = t.connect(name), context(user, flags=flags)
    ticket = own.step()
    back = step(t, session, ticket)
    if flags & MUTUAL:
        back = step(t, session, own.step(back))
    t.say(f"{name}: is offered the layers {own.unwrap(back)[0]}")
    step(t, session, harm(own.wrap(choice)))
    return session, ticket


def damaged(token):
    return token[:-1] + bytes([token[-1] ^ 1])


def run(t):
    t.section("who is who")
    sessions = [log_in(t, user, user)[0] for user in ("bob", "app/host", "boss/admin")]
    sessions.append(log_in(t, "bob, who claims to be another", "bob", choice=NO_LAYER + b"boss/admin@HOME.TEST")[0])
    trusting, ticket = log_in(t, "bob, who wants no proof", "bob", flags=INTEGRITY)
    sessions.append(trusting)
    bob = sessions[0]
    bob.tell("for whom he is", CREATE, create("/bob", b"x", [(31, "auth", "")]))
    bob.tell("its list", GET_ACL, text("/bob"))
    bob.tell("for a service", CREATE, create("/app", b"x", [(31, "sasl", "app"), (31, "sasl", "app/host@HOME.TEST")]))
    for session in sessions:
        session.tell("who", WHO)
        for path in ("/bob", "/app"):
            session.tell(f"get {path}", GET, watched(path))

    t.say("\n# who is nobody")
    for name, token in (
        ("no ticket", b""),
        ("noise", b"no ticket at all"),
        ("half a ticket", context("bob").step()[:200]),
        ("a damaged ticket", damaged(context("bob").step())),
        ("a ticket for another service", context("bob", "app/host").step()),
        ("a ticket that was shown before", ticket),
    ):
        session = t.connect(name)
        step(t, session, token)
        session.tell_end()
    for name, how in (("a damaged choice", {"harm": damaged}), ("encryption", {"choice": b"\4\0\x10\0"})):
        log_in(t, name, "bob", **how)[0].tell_end()
    halfway = t.connect("halfway")
    step(t, halfway, context("bob").step())
    _, err, _ = halfway.call(GET, watched("/bob"))
    t.say(f"halfway: get /bob: {err}")
