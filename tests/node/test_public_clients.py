"""test_public_clients.py - Chromium, apt, pip and git read what was copied into a public directory, at both ports."""
import functools
import hashlib
import os
import pathlib
import shutil
import subprocess
import wave
import zipfile

import pytest

from host.browser import ENTER, LIMIT_S
from kvtest import soon, unavailable
from clusters.s3 import SecuredS3

SITE = {
    "index.html": """<!doctype html><link rel=stylesheet href=style.css?v=2>
        <p id=classic></p><p id=module></p><img src=logo.svg><audio src=sound.wav></audio>
        <a href=a.tar.gz>Archive</a> <a href=next>Next</a>
        <script src=classic.js></script><script type=module src=main.mjs></script>""",
    "style.css": "@font-face { font-family: own; src: url(font.ttf) } p { color: rgb(1, 2, 3) }",
    "classic.js": "classic.textContent = 'é'",
    "main.mjs": "import { data } from './data.js'; module.textContent = data",
    "data.js": "export const data = 'imported'",
    "logo.svg": '<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7"/>',
    "a.tar.gz": "archive",
    "next/index.html": "<p>next</p>",
}


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(SecuredS3, n=1, args=["--public", "www/"])


@pytest.fixture(params=["http", "s3"])
def url(request, cluster):
    return cluster.url(1, "/kv/www") if request.param == "http" else f"https://localhost:{cluster.s3_port(1)}/www"


@pytest.fixture
def www(mount):
    (mount.path / "www").mkdir()
    return mount.path / "www"


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")


def run(home, program, *arguments, **env):
    """The program sees none of the user's settings, such as proxies."""
    if not shutil.which(program, path=os.defpath):
        unavailable(program)
    subprocess.run([program, *arguments], cwd=home, env={"PATH": os.defpath, "HOME": home, **env},
                   stdin=subprocess.DEVNULL, timeout=2 * LIMIT_S, check=True)


def test_a_site(browser, www, url, tmp_path):
    write(www, SITE)
    shutil.copyfile(min(pathlib.Path("/usr/share/fonts").rglob("*.[ot]tf")), www / "font.ttf")
    with wave.open(str(www / "sound.wav"), "wb") as sound:
        sound.setparams((1, 2, 8000, 0, "NONE", ""))
        sound.writeframes(bytes(2 * 8000 * 600))

    browser.open(f"{url}/?from=mail")
    browser.expect("p", ["é", "imported"])
    assert browser.colour("p") == [1, 2, 3]
    assert browser.eval("document.images[0].naturalWidth") == 7
    assert browser.eval("document.fonts.load('1em own').then(fonts => fonts.map(font => font.status))") == ["loaded"]
    browser.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(tmp_path))
    browser.click("Archive")
    soon(lambda: os.listdir(tmp_path), ["a.tar.gz"], LIMIT_S)
    browser.click("Next")
    browser.expect("p", ["next"])
    assert browser.eval("location.href") == f"{url}/next/"

    player = "document.querySelector('audio, video')"
    for path in "", "sound.wav":
        browser.open(f"{url}/{path}")
        soon(lambda: browser.eval(f"{player}.duration"), 600, LIMIT_S)
        browser.eval(f"{player}.currentTime = 590")  # no event handler runs in the browser's own player
        soon(lambda: browser.eval(f"(p => [p.seeking, p.currentTime >= 590, p.error])({player})"),
             [False, True, None], LIMIT_S)


def test_a_page_fetches_data_only_under_a_cors_rule(browser, cluster, www):
    write(www, {"index.html": "<p>", "a.json": "7", "b.json": "7"})
    fetch = "fetch('%s').then(response => response.json(), error => error.name)"
    browser.open(f"https://localhost:{cluster.s3_port(1)}/www/")
    assert browser.eval(fetch % "a.json") == "TypeError"
    rule = (b"<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin>"
            b"<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>")
    assert cluster.s3(cluster.credentials("owner")).put("www", rule, cors="").status == 200
    assert browser.eval(fetch % "b.json") == 7


def test_a_page_reaches_neither_the_token_nor_private_data(browser, cluster):
    attempts = """<body><script type=module>
        const status = (...request) => fetch(...request).then(response => response.status);
        const framed = url => new Promise(done => document.body.append(Object.assign(
            document.createElement("iframe"), {src: url, onload: event => done(event.target.contentWindow)})));
        const results = {};
        for (const [name, attempt] of Object.entries({
            public: () => status("a.js"),
            token: () => sessionStorage.getItem("kvfs-token"),
            frame: async () => (await framed("/health")).sessionStorage.getItem("kvfs-token"),
            popup: () => { const popup = open(); try { return popup.sessionStorage.length } finally { popup.close() } },
            worker: () => navigator.serviceWorker.getRegistrations(),
            private: () => status("../secret.js"),
            listing: () => status("/kv?prefix=www/"),
            write: () => status("index.html?append", {method: "POST", body: "x"}),
        })) results[name] = await Promise.resolve().then(attempt).catch(error => error.name);
        window.results = results;
        </script>"""
    for key in "www/index.html", "www/a.js", "secret.js":
        assert cluster.http("PUT", f"/kv/{key}", attempts.encode()).status == 201
    browser.open(cluster.url(1))
    browser.expect("main h2", ["This cluster requires a token"])
    browser.paste(cluster.admin_token)
    browser.press(ENTER)
    browser.expect("#sign-out", ["Sign out"])

    browser.open(cluster.url(1, "/kv/www/"))
    soon(lambda: browser.eval("window.results"), {
        "public": 200, **dict.fromkeys(["token", "frame", "popup", "worker"], "SecurityError"),
        **dict.fromkeys(["private", "listing", "write"], "TypeError")}, LIMIT_S)
    assert cluster.http("GET", "/kv/www/index.html").body == attempts.encode()
    browser.open(cluster.url(1))
    assert browser.eval("sessionStorage.getItem('kvfs-token')") == cluster.admin_token


def test_a_page_with_the_name_of_a_video_does_not_get_the_origin(browser, cluster):
    body = b"<p>inert</p><script>document.querySelector('p').textContent = origin</script>"
    for name in "a.html", "a.mp4":
        assert cluster.http("PUT", f"/kv/www/{name}", body, headers={"Content-Type": "text/html"}).status == 201
        browser.open(cluster.url(1, f"/kv/www/{name}"))
        browser.expect("p", ["null"])


def test_apt(cluster, www, url, tmp_path):
    def entry(name, path):
        return (f"Package: {name}\nVersion: 1+b1\nArchitecture: all\nFilename: {path}\n"
                f"Size: 3\nSHA256: {hashlib.sha256(b'deb').hexdigest()}\n")

    write(www, {"flat/Packages": entry("flat", "./flat_1+b1.deb"), "flat/flat_1+b1.deb": "deb",
                "dists/stable/main/binary-all/Packages": entry("pooled", "pool/p.deb"), "pool/p.deb": "deb"})
    write(tmp_path, {
        "etc/apt/sources.list": f"deb [trusted=yes] {url}/flat ./\ndeb [trusted=yes arch=all] {url} stable main\n",
        "apt.conf": f'Dir "{tmp_path}"; Dir::State "."; Dir::Cache "."; Dir::State::status "/dev/null";'
                    f'APT::Sandbox::User root; Acquire::https::CaInfo "{cluster.dir}/ca.pem";\n'})
    for folder in "etc/apt/apt.conf.d", "etc/apt/preferences.d", "lists/partial":
        (tmp_path / folder).mkdir(parents=True)
    for command in ["update"], ["download", "flat", "pooled"]:
        run(tmp_path, "apt-get", *command, APT_CONFIG=tmp_path / "apt.conf")
    assert [path.read_text() for path in tmp_path.glob("*.deb")] == ["deb"] * 2


def test_pip(cluster, www, url, tmp_path):
    name = "demo-1-py3-none-any.whl"
    write(www, {"simple/demo/index.html": f'<!doctype html><a href="../../{name}">{name}</a>'})
    with zipfile.ZipFile(www / name, "w") as wheel:
        wheel.writestr("demo.py", "answer = 42")
        wheel.writestr("demo-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: demo\nVersion: 1\n")
        wheel.writestr("demo-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        wheel.writestr("demo-1.dist-info/RECORD", "")
    run(tmp_path, "pip3", "install", "--disable-pip-version-check", "--cert", cluster.dir / "ca.pem",
        "--index-url", f"{url}/simple", "--target", "installed", "demo", PIP_CONFIG_FILE=os.devnull)
    assert (tmp_path / "installed/demo.py").read_text() == "answer = 42"


def test_git(cluster, www, url, tmp_path):
    git = functools.partial(run, tmp_path, "git", "-c", "user.name=t", "-c", "user.email=t@example.org",
                            GIT_CONFIG_NOSYSTEM="1", GIT_SSL_CAINFO=cluster.dir / "ca.pem")
    git("init", "--template=")
    for name, then in ("packed", ["repack", "-d"]), ("loose", ["update-server-info"]):
        write(tmp_path, {name: name})
        git("add", name)
        git("commit", "-m", name)
        git(*then)
    shutil.copytree(tmp_path / ".git", www / "project.git")
    git("clone", f"{url}/project.git", "clone")
    assert sorted(os.listdir(tmp_path / "clone")) == [".git", "loose", "packed"]
