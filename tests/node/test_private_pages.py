"""test_private_pages.py - in the owner's own browser, another site gets nothing from a cluster without tokens."""
import base64

import pytest

from clusters.s3 import OpenS3
from clusters.stand_ins import BlankPage, serving
from host.browser import chromium

PIXEL = base64.b64decode("R0lGODlhAQABAAAAACH5BAEKAAEALAAAAAABAAEAAAICTAEAOw==")
# Returns the ways in which the page has got something from the bucket at `base`, and tries to change it.
ATTEMPTS = """(async base => {
    const add = (tag, fields) => new Promise(done => document.body.append(
        Object.assign(document.createElement(tag), fields, {onload: () => done(true), onerror: () => done(false)})));
    const got = {script: await add("script", {src: `${base}/a.js`}), image: await add("img", {src: `${base}/a.gif`}),
                 fetch: await fetch(`${base}/a.js`).then(() => true, () => false)};
    for (const method of ["PUT", "DELETE"])
        await fetch(`${base}/a.js`, {method}).catch(() => {});
    await fetch(`${base}/a.js?append`, {method: "POST", mode: "no-cors", body: "x"}).catch(() => {});
    for (const action of [`${base}/a.js?append`, base]) {
        const frame = Object.assign(document.createElement("iframe"), {name: action});
        const form = Object.assign(document.createElement("form"), {
            action, target: action, method: "POST", enctype: "multipart/form-data",
            innerHTML: "<input name=key value=a.js><input name=file value=x>"});
        document.body.append(frame, form);
        await new Promise(done => (frame.onload = done, form.submit()));
    }
    return Object.keys(got).filter(way => got[way]);
})(arguments[0])"""


@pytest.mark.parametrize("is_open, ways", [(False, []), (True, ["script", "image"])])
def test_what_another_site_gets(make_cluster, monkeypatch, is_open, ways):
    monkeypatch.setenv("KVNODE_OPEN", str(int(is_open)))
    cluster = make_cluster(OpenS3, n=1, rf=1, store="memory")
    for name, kind, value in ("a.js", "text/javascript", b"secret = 1"), ("a.gif", "image/gif", PIXEL):
        assert cluster.http("PUT", f"/kv/box/{name}", value, {"Content-Type": kind}).status == 201
    page_port = cluster.port(51)
    with serving(page_port, BlankPage), chromium(cluster.port(50)) as browser:
        for site in "127.0.0.1", "localhost":
            browser.open(f"http://{site}:{page_port}/")
            for base in cluster.url(1, "/kv/box"), f"http://localhost:{cluster.s3_port(1)}/box":
                assert browser.eval(ATTEMPTS, base) == ways, (site, base)
        assert cluster.http("GET", "/kv/box/a.js").body == b"secret = 1"

        browser.eval("location.href = arguments[0]", cluster.url(1, "/"))
        browser.expect("h1", ["kvfs"])
        assert browser.eval("fetch('/kv/box/a.js').then(response => response.text())") == "secret = 1"
