"""test_page.py [DIR] - the status page in headless Chromium. Saves screenshots in DIR, if given."""
import pathlib
import re
import sys
import time
import urllib.parse

from host.browser import DOWN, ENTER, LIMIT_S, TAB, chromium
from clusters.elastic import fill, join, throttled
from kvctl import kvctl, run
from kvtest import Claims, Cluster, eq, soon, wait_until
from ports import free_ports
from clusters.secured import SecuredCluster

BASE = free_ports()
NAMES, STATES = "#keys th", "#nodes .state"
MARKUP = ['"><img src=x onerror=alert(1)>', "<script>"]


def screenshot(name):
    if len(sys.argv) > 1:
        pathlib.Path(sys.argv[1], f"{name}.png").write_bytes(page.screenshot())


def put(c, *keys):
    for key in keys:
        eq(c.http("PUT", "/kv/" + urllib.parse.quote(key), b"value").status, 201)


def submit(selector, text=""):
    page.focus(selector)
    page.paste(text)
    page.press(ENTER)


def expect_problem(pattern, is_shown=True):
    soon(lambda: any(re.match(pattern, text) for text in page.texts("#problems li")), is_shown, LIMIT_S)


def check_keys(c):
    with t.claim("keys named like markup stay text, and odd bytes are escaped"):
        page.emulate(1200, 950, "light")
        page.click("Files")
        page.expect(NAMES, ["a+b %/", "\\xff/", *MARKUP, "é\\u{202e}"])
        eq(page.eval("document.querySelectorAll('main script, main img').length"), 0)

    with t.claim("a key shows its replicas in ring order"):
        replicas = c.http("GET", "/replicas/%3Cscript%3E").json()["replicas"]
        page.expect("#keys tr:nth-child(4) .node", [replica["id"] for replica in replicas])

    with t.claim("the keyboard opens a folder, returns and searches"):
        page.focus("#keys a")
        page.press(DOWN + ENTER)
        page.expect(NAMES, ["inside"])
        page.press(TAB + ENTER)
        page.expect("#keys :focus", ["\\xff/"])
        submit("#prefix", "a+b %/")
        page.expect(NAMES, [f"{k:02}" for k in range(51)])
        submit("#status-tab")


def check_figures(c):
    with t.claim("each node shows its own key count"):
        page.expect("[data-label='Live keys']", ["55\n0 tombstones"] * 3)

    with t.claim("the request rate and latency follow the traffic of another node"):
        def shown():
            c.http("GET", "/kv/absent", node=2)
            return re.fullmatch(r"[\d.,]+/s [\d.,]+ .?s", " ".join(page.texts("#traffic strong")[:2]))

        page.expect("figure:first-child strong", ["0/s"])
        wait_until(shown, LIMIT_S, "a rate and a latency")

    with t.claim("rates add up across nodes, and quantiles are interpolated"):
        def status(uptime, errors, buckets):
            counters = {"errors": errors, "buckets": buckets}
            return {"uptime_s": uptime, "requests": {"bounds_us": [100, 500], "kv": counters}}

        histories = [[status(12, 5, [57, 100, 0]), status(10, 1, [7, 0, 0])],
                     [status(2, 0, [0, 0, 25]), status(1, 0, [0, 0, 0])], [{}, {}]]
        load = page.eval("import('/page/rates.js').then(m => m.measure(arguments[0], ['kv']))", histories)
        eq(load, {"rate": 100, "errors": 2, "p50": 300, "p99": 500})

    with t.claim("idle tasks are listed only on request, a failing one comes first, and its error stays text"):
        idle = {"name": "scrub", "state": "idle", "done": 3, "unit": "keys"}
        failing = dict(idle, name="reap", state="failing", last_error=MARKUP[0], last_error_at="2020-01-01T00:00:00Z")
        statuses = [{"node": "old"}, {"node": "n", "tasks": [idle, failing]}]
        script = ("import('/page/tasks.js').then(m => m.renderTasks(arguments[0])).then(() => [..."
                  "document.querySelectorAll('#idle-tasks, #tasks :is(.state, bdi, img)')].map(e => e.textContent))")
        eq(page.eval(script, statuses), ["1 idle task", "failing", MARKUP[0]])
        page.focus("#show-idle")
        page.press(" ")
        scrubs = {f"scrub\nnode-{i}" for i in c.nodes()}
        wait_until(lambda: scrubs <= set(page.texts("#tasks th")), LIMIT_S, "the tasks")
        eq(page.eval(script, statuses), ["1 idle task", "failing", MARKUP[0], "idle"])

    with t.claim("the page is light or dark as preferred, and fits a phone"):
        for name, width, height, scheme in [("phone", 360, 1800, "light"), ("dark", 1200, 950, "dark"),
                                            ("light", 1200, 950, "light")]:
            page.emulate(width, height, scheme)
            eq(max(page.colour("body", "backgroundColor")) < 128, scheme == "dark", name)
            eq(page.eval("document.documentElement.scrollWidth"), width, name)
            screenshot(name)


def check_snapshots(c):
    with t.claim("snapshots are listed, newest first, and their keys can be browsed"):
        put(c, "<b>/gone")
        run(c, "snapshot", "create", "all")
        run(c, "snapshot", "create", "part", "--prefix=<b>/")
        eq(c.http("DELETE", "/kv/%3Cb%3E/gone").status, 204)
        page.expect("#snapshots a", ["part", "all"])
        page.expect("#snapshots bdi", ["<b>/", "all keys"])
        submit("#snapshots a")
        page.expect("#keys-title", ["Files in part"])
        page.expect(NAMES, ["<b>/"])
        submit("#keys a")
        page.expect(NAMES, ["gone"])
        screenshot("snapshots")
        page.focus("#snapshot")
        page.press("C")  # Current
        page.expect("#keys-note", ["No files here."])


def check_faults(c):
    with t.claim("a killed node turns red, in the table and on the ring"):
        start = time.monotonic()
        c.kill9(2)
        page.expect(STATES, ["Healthy", "Down", "Healthy"])
        print(f"# shown after {time.monotonic() - start:.1f} s")
        for red, green, blue in page.colour("#nodes .bad"), page.colour("#ring g:nth-child(2) circle", "stroke"):
            assert red > 2 * max(green, blue), (red, green, blue)
        page.expect("#verdict", ["Degraded, still serving"])

    with t.claim("the page says which nodes must keep running"):
        page.expect("#problems li:first-child strong", ["Do not stop node-1 or node-3: keys would lose their quorum."])

    with t.claim("a recovery shows its progress and what it waits for"):
        c.replace_disk(3, wait=False)
        page.expect(STATES, ["Healthy", "Down", "Recovering"])
        page.expect("#verdict", ["No quorum"])
        expect_problem("No quorum: ")
        expect_problem("node-2: down: ")
        page.expect("progress[aria-label=Recovery]", [""])
        expect_problem("node-3: recovering: .*; waiting: .*node-2")
        screenshot("faults")
        c.start(2)
        page.expect("#verdict", ["All nodes healthy"])

    with t.claim("nothing looks healthy while the page's own node is dead, and the page reconnects"):
        c.kill9(1)
        page.expect(STATES, ["Unreachable", "Unknown", "Unknown"])
        c.start(1)
        page.expect(STATES, ["Healthy"] * 3)


def check_move(c):
    with t.claim("a change of the ring shows while it lasts, and the page follows it"):
        page.open(c.url(1))
        fill(c)
        with throttled(c):
            run(c, "node", "add", *join(c, 4), "--no-wait")
            page.expect("#move-phase", ["Nodes copy their new keys. Reads and writes use both rings."])
            wait_until(lambda: "node-4 joining\nCopied" in page.texts("#move li")[-1], LIMIT_S, "its progress")
            screenshot("move")
        run(c, "ring", "status", "--wait")
        page.expect("#move", [])
        page.expect(STATES, ["Healthy"] * 4)

    with t.claim("an uneven ring is a warning that names the command, until that has run"):
        expect_problem("The ring is uneven: .* Run 'kvctl ring set hash=fnv1a-mix")
        run(c, "ring", "set", "hash=fnv1a-mix")
        expect_problem("The ring is uneven", False)


def check_secured(c):
    with t.claim("a secured cluster asks for a token, and says if it is wrong"):
        page.open(c.url(1))
        page.expect("main h2", ["This cluster requires a token"])
        submit("#token", "kvfs_" + "0" * 64)
        page.expect("#sign-in-error", ["The token is wrong or has been revoked."])
        screenshot("sign-in")

    with t.claim("a read-only token for a prefix shows all nodes and its own keys, and is in no URL"):
        put(c, "team/plan", "secret")
        created = kvctl(c, "token", "create", "viewer", "--role", "read-only", "--prefix", "team/")
        token = created.stdout.decode().strip()
        submit("#token", token)
        page.expect(NAMES, ["plan"])
        page.click("Status")
        page.expect("[data-label='Live keys']", ["2\n0 tombstones"] * 3)
        urls = page.eval("performance.getEntries().map(entry => entry.name)")
        assert c.url(1, "/status") in urls and token not in str(urls), urls

    with t.claim("revoking the token signs the page out"):
        kvctl(c, "token", "revoke", "viewer")
        page.expect("main h2", ["This cluster requires a token"])
        eq(page.eval("Object.values(sessionStorage).join()"), "")


def check_usage(c):
    with t.claim("the largest directory comes first, and a quota shows as a bar"):
        eq(c.http("PUT", "/kv/%3Cb%3E/large", b"x" * (9 << 20)).status, 201)
        kvctl(c, "quota", "set", "<b>", "--bytes", "10M")
        page.open(c.url(1))
        page.expect("#usage tr:first-child th", ["<b>/"])
        page.expect("#quotas [data-label='Size']", ["9 MiB of 10 MiB"])
        eq(page.eval("document.querySelector('#quotas progress.warn').value"), 90)
        expect_problem(r"1 quota is full or nearly so: <b>/ \(90%\)")


with Claims() as t, chromium(BASE) as page:
    with Cluster(base_port=BASE, fsync="never") as cluster:
        put(cluster, *MARKUP, "é\u202e", b"\xff/inside", *(f"a+b %/{k:02}" for k in range(51)))
        page.open(cluster.url(1))
        check_keys(cluster)
        check_figures(cluster)
        check_faults(cluster)

        with t.claim("a gateway serves the page too"):
            with cluster.gateway() as gateway:
                page.open(f"http://localhost:{gateway.wait_ready().port}/")
                page.expect("[data-label='Live keys']", ["55\n0 tombstones"] * 3)
        check_move(cluster)
        check_snapshots(cluster)
        check_usage(cluster)

    with SecuredCluster(base_port=BASE + 5, fsync="never") as cluster:
        check_secured(cluster)

    with t.claim("the page raised no exception and kept to its policy"):
        eq(page.errors(), [])

    with t.claim("the policy forbids parsing a string as markup"):
        attempt = "new Promise(done => done(document.body.innerHTML = '<b>')).catch(error => error.name)"
        eq(page.eval(attempt), "TypeError")
