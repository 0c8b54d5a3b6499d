"""Clients of a server that serves only those who have logged in."""

from topic_logins import run_required as run  # noqa: F401 - called by differential.py
