"""browser.py - drives a headless Chromium through ChromeDriver, by the W3C WebDriver protocol."""
import base64
import contextlib
import json
import os
import shutil
import signal
import subprocess
import tempfile

from kvtest import request, soon, unavailable_on_host, wait_until

LIMIT_S = 60
TAB, ENTER, SHIFT, ESCAPE, END, DELETE = "\ue004", "\ue007", "\ue008", "\ue00c", "\ue010", "\ue017"
UP, DOWN = "\ue013", "\ue015"
FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--hide-scrollbars",
         "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1"]


@contextlib.contextmanager
def chromium(port):
    """Yields a Browser whose driver listens on this port."""
    binary = shutil.which("chromium")
    if not binary or not shutil.which("chromedriver"):
        unavailable_on_host("chromium and chromedriver")

    def listening():
        with contextlib.suppress(OSError):
            return request(port, "GET", "/status").status == 200

    with tempfile.TemporaryDirectory(prefix="kvtest-", ignore_cleanup_errors=True) as home:
        flags = [*FLAGS, f"--user-data-dir={home}/profile", *(["--no-sandbox"] if os.geteuid() == 0 else [])]
        driver = subprocess.Popen(["chromedriver", f"--port={port}", "--silent"], start_new_session=True,
                                  env={**os.environ, "HOME": home, "TMPDIR": home})
        try:
            wait_until(listening, LIMIT_S, "chromedriver listens")
            yield Browser(port, {"binary": binary, "args": flags})
        finally:
            os.killpg(driver.pid, signal.SIGKILL)
            driver.wait()


class Browser:
    def __init__(self, port, options):
        self.port, self.session = port, "/session"
        wanted = {"goog:chromeOptions": options, "acceptInsecureCerts": True}  # test clusters have their own CA
        self.session += "/" + self.command("", capabilities={"alwaysMatch": wanted})["sessionId"]

    def command(self, path, **body):
        response = request(self.port, "POST", self.session + path, json.dumps(body).encode(), timeout=LIMIT_S)
        value = response.json()["value"]
        assert response.status == 200, value["message"]
        return value

    def devtools(self, cmd, **params):
        return self.command("/goog/cdp/execute", cmd=cmd, params=params)

    def open(self, url):
        self.command("/url", url=url)

    def eval(self, expression, *arguments):
        """Returns the value of a JavaScript expression, awaiting it if it is a promise."""
        return self.command("/execute/sync", script=f"return ({expression})", args=arguments)

    def texts(self, selector):
        """Returns the text of each visible element that matches."""
        return self.eval("[...document.querySelectorAll(arguments[0])]"
                         ".filter(e => e.checkVisibility()).map(e => e.innerText)", selector)

    def expect(self, selector, texts):
        soon(lambda: self.texts(selector), texts, LIMIT_S)

    def colour(self, selector, name="color"):
        """Returns [red, green, blue] of a CSS property."""
        return self.eval(r"getComputedStyle(document.querySelector(arguments[0]))[arguments[1]]"
                         r".match(/\d+/g).map(Number)", selector, name)

    def focus(self, selector):
        self.eval("document.querySelector(arguments[0]).focus()", selector)

    def press(self, keys, holding=""):
        strokes = [*({"type": "keyDown", "value": key} for key in holding),
                   *({"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")),
                   *({"type": "keyUp", "value": key} for key in holding)]
        self.command("/actions", actions=[{"type": "key", "id": "keyboard", "actions": strokes}])

    def paste(self, text):
        self.devtools("Input.insertText", text=text)

    def control(self, label, use):
        """Waits for a usable control with this label or text, and returns what the function `use` makes of it."""
        script = f"""[...(document.querySelector('dialog[open]') || document).querySelectorAll('a, button, input')]
            .filter(e => e.checkVisibility() && (e.ariaLabel || e.innerText) === arguments[0])
            .filter(e => !e.closest('dialog:has([aria-disabled])')).slice(0, 1).map({use})"""
        found = []
        wait_until(lambda: found.extend(self.eval(script, label)) or found, LIMIT_S, f"a control {label!r}")
        return found[0]

    def click(self, *labels):
        for label in labels:
            self.control(label, "e => e.click()")

    def centre(self, label):
        """Returns the point [x, y] of a control, for tap()."""
        return self.control(label, "e => (r => [r.x + r.width / 2, r.y + r.height / 2])(e.getBoundingClientRect())")

    def tap(self, point, count=1):
        """Clicks as a mouse does. count is 2 for the second click of a double click."""
        for kind in "mousePressed", "mouseReleased":
            self.devtools("Input.dispatchMouseEvent", type=kind, x=point[0], y=point[1], button="left",
                          clickCount=count)

    def choose(self, selector, *paths):
        """Selects files in an <input type=file>."""
        element, = self.command("/element", using="css selector", value=selector).values()
        self.command(f"/element/{element}/value", text="\n".join(map(str, paths)))

    def drop(self, selector, *paths):
        """Drags files or directories from the desktop onto an element."""
        box = self.eval("(e => (e.scrollIntoView(), e.getBoundingClientRect()))(document.querySelector(arguments[0]))",
                        selector)
        for kind in "dragEnter", "dragOver", "drop":
            self.devtools("Input.dispatchDragEvent", type=kind, x=box["x"] + 10, y=box["y"] + 10,
                          data={"items": [], "files": list(map(str, paths)), "dragOperationsMask": 1})

    def limit_upload(self, bytes_per_s):
        """-1 removes the limit."""
        self.devtools("Network.enable")
        self.devtools("Network.emulateNetworkConditions", offline=False, latency=0, downloadThroughput=-1,
                      uploadThroughput=bytes_per_s)

    @contextlib.contextmanager
    def holding_responses(self, method):
        """Keeps the page from learning the result of its XMLHttpRequests with this method, as a slow link would."""
        self.eval("""((method, proto) => {
            const {open} = proto, released = new Promise(resolve => window.release = () => resolve(proto.open = open));
            proto.open = function (...call) {
                if (call[0] === method) Object.defineProperty(this, "onloadend", {
                    set(handler) { this.addEventListener("loadend", () => released.then(handler)); }});
                open.apply(this, call);
            };
        })(arguments[0], XMLHttpRequest.prototype)""", method)
        try:
            yield
        finally:
            self.eval("void release()")

    def emulate(self, width, height, scheme):
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1,
                      mobile=width < height)
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self):
        """Returns a PNG."""
        return base64.b64decode(self.devtools("Page.captureScreenshot")["data"])

    def errors(self):
        """Returns the exceptions and policy violations since the last call."""
        log = self.command("/se/log", type="browser")
        return [entry["message"] for entry in log if entry["level"] == "SEVERE" and entry["source"] != "network"]
