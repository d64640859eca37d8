"""page.py - a cluster and steps for tests of the web page."""
import contextlib
from urllib.parse import quote

from clusters.keys import list_keys
from clusters.secured import SecuredCluster
from host.browser import ENTER, LIMIT_S
from kvctl import create_token
from kvtest import soon


class Files(SecuredCluster):
    def put(self, key, value=b"value", headers=None):
        assert self.http("PUT", f"/kv/{quote(key)}", value, headers).status in (200, 201)

    def get(self, key):
        return self.http("GET", f"/kv/{quote(key)}").body

    def put_many(self, keys):
        with contextlib.closing(self.connect()) as connection:
            for key in keys:
                assert self.http("PUT", f"/kv/{key}", b"", conn=connection).status == 201

    def keys(self):
        return list_keys(self)


def sign_in(page, cluster, *options, name="visitor", make_token=create_token):
    page.expect("main h2", ["This cluster requires a token"])
    page.paste(make_token(cluster, name, *options))
    page.press(ENTER)
    page.expect("#keys-title", ["Files"])


def expect_within(page, selector, text):
    soon(lambda: [text in shown or shown for shown in page.texts(selector)], [True], LIMIT_S)


def local(path, data=b"new"):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    return path
