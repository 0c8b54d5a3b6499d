"""The same against a server that serves only those who have logged in."""

from topic_kerberos import context, damaged, log_in, step
from wire import CREATE, GET, WHO, create, watched


def run(t):
    sessions = [log_in(t, user, user)[0] for user in ("bob", "app/host", "boss/admin")]
    sessions[0].tell("for a service", CREATE, create("/app", b"x", [(31, "sasl", "app/host@HOME.TEST")]))
    for session in sessions:
        session.tell("who", WHO)
        session.tell("get /app", GET, watched("/app"))
    for name, token in (("no ticket", b""), ("a damaged ticket", damaged(context("bob").step()))):
        step(t, t.connect(name), token)
    halfway = t.connect("halfway")
    step(t, halfway, context("bob").step())
    _, err, _ = halfway.call(GET, watched("/"))
    t.say(f"halfway: get /: {err}")
