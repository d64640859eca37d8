"""trash_tokens.py - makes a token that sees the next removal."""
import time

from kvctl import create_token
from kvtest import EVENT_LIMIT_S, wait_until


def token_with_trash(cluster, name, *options):
    """A token's date has whole seconds, and it sees no removal of that second."""
    token = create_token(cluster, name, *options)
    second = int(time.time())
    wait_until(lambda: time.time() > second + 1.1, EVENT_LIMIT_S, "the token's second is over")
    return token
