"""test_public.py - kvnode --public, over HTTP and S3. test_access.py covers the other routes and replica messages."""
import itertools
import os
import subprocess

import pytest

from kvctl import create_token, kvctl
from kvtest import soon
from features.quotas import set_quota
from clusters.s3 import Client, SecuredS3, fails, texts

ANONYMOUS = "kvfs_anonymous_requests_total"
BROWSER = {"Accept": "text/html,*/*"}


class PublicCluster(SecuredS3):
    def put(self, key, value):
        return self.http("PUT", f"/kv/{key}", value).status

    def unsigned(self, method, target, headers=None, node=1):
        return self.s3(("", ""), node).send(method, f"/{target}", b"" if method in ("PUT", "POST") else None, headers)

    def visit(self, target, method="GET", headers=None, node=1):
        """Returns the responses of HTTP and S3 to a request without credentials."""
        return (self.http(method, f"/kv/{target}", headers=headers, node=node, token=""),
                self.unsigned(method, target, headers, node))

    def anyone(self, *request, **options):
        """Returns the body of each response, or else its status."""
        return [r.body if r.status < 300 else r.status for r in self.visit(*request, **options)]

    def header(self, name, *request, **options):
        return [r.headers.get(name) for r in self.visit(*request, **options)]


@pytest.fixture
def cluster(make_cluster):
    c = make_cluster(PublicCluster, args=["--public", "box/pub/inner/", "--public", "box/pub/", "--public", "www/"])
    for key in "box/pub/", "box/pub/a", "www/a":
        assert c.put(key, b"" if key.endswith("/") else b"public") == 201
    for key in "box/secret", "box/pub2/a", "private/a":
        assert c.put(key, b"secret") == 201
    return c


def test_anyone_reads_single_files(cluster):
    counted = cluster.metric(1, ANONYMOUS)
    for key in "box/pub/a", "box/pub%2Fa", "www/a":
        assert cluster.anyone(key) == [b"public"] * 2
    assert cluster.anyone("www/a", "HEAD") == [b""] * 2
    assert cluster.anyone("www/a", headers={"Range": "bytes=1-2"}) == [b"ub"] * 2
    assert cluster.anyone("www/a", headers={"If-None-Match": "*"}) == [304] * 2
    assert cluster.anyone("www/absent") == [404] * 2
    assert cluster.anyone("www/a?x-id=GetObject&v=2") == [b"public"] * 2
    for policy in cluster.header("Content-Security-Policy", "www/a"):
        assert policy.startswith("sandbox ") and "allow-same-origin" not in policy
    cluster.put("www/large", large := os.urandom(9 << 20))
    assert cluster.anyone("www/large") == [large] * 2
    assert cluster.metric(1, ANONYMOUS) == counted


def test_a_file_without_a_type_gets_that_of_its_extension(cluster):
    types = {"a.html": "text/html", "a.min.CSS": "text/css; charset=utf-8", "a.unheard": "application/octet-stream"}
    if os.path.exists("/etc/mime.types"):
        types["a.epub"] = "application/epub+zip"
    for name, expected in types.items():
        cluster.put(f"www/{name}", b"x")
        assert cluster.header("Content-Type", f"www/{name}") == [expected] * 2
    cluster.http("PUT", "/kv/www/a.html", b"x", {"Content-Type": "text/plain"})
    assert cluster.header("Content-Type", "www/a.html") == ["text/plain"] * 2


def test_only_a_type_that_plays_gets_the_origin(cluster):
    for name, stored, plays in (("clip", "Audio/wav", True), ("page.mp4", "text/html", False),
                                ("list.mp4", "video/mp4, text/html", False)):
        cluster.http("PUT", f"/kv/www/{name}", b"x", {"Content-Type": stored})
        policies = cluster.header("Content-Security-Policy", f"www/{name}")
        assert ["allow-same-origin" in policy for policy in policies] == [plays] * 2


def test_a_visitor_learns_the_encoding(cluster):
    cluster.s3(cluster.credentials("owner")).put("www/style.css", b"compressed", {"Content-Encoding": "br"})
    assert cluster.header("Content-Encoding", "www/style.css") == ["br"] * 2
    assert "Content-Encoding" not in cluster.http("GET", "/kv/www/style.css").headers


def test_a_response_that_depends_on_accept_says_so(cluster):
    cluster.put("www/docs/index.html", b"x")
    for headers in BROWSER, None:
        assert cluster.header("Vary", "www/docs", headers=headers) == ["Accept"] * 2


def test_directories_and_redundant_path_segments(cluster):
    for key in "www/index.html", "www/d e/index.html", "www/./b", "www/b":
        cluster.put(key.replace(" ", "%20"), key.encode())
    for path, key in {"": "index.html", "./?v=1": "index.html", "d%20e/": "d e/index.html",
                      "/d%20e/././/": "d e/index.html", "./b": "./b", "/b": "b"}.items():
        assert cluster.anyone(f"www/{path}") == [f"www/{key}".encode()] * 2
        assert cluster.anyone(f"www/{path}", "HEAD", {"If-None-Match": "*"}) == [304] * 2
    assert cluster.header("Location", "www/d%20e?v=1", headers=BROWSER) == ["./d%20e/?v=1"] * 2
    assert cluster.anyone("www/d%20e") == [404] * 2
    assert cluster.anyone("www/".ljust(4096, "x"), headers=BROWSER) == [404] * 2
    assert cluster.anyone("www/".ljust(4095, "x") + "/") == [401, 403]


def test_other_origins_can_read_only_scripts_styles_and_fonts(cluster):
    for names, allowed in ("a.js a.mjs a.wasm a.css a.woff2", "*"), ("b a.json a.html a.pdf a.csv a.js.txt", None):
        for name in names.split():
            cluster.put(f"www/{name}", b"x")
            assert cluster.header("Access-Control-Allow-Origin", f"www/{name}",
                                  headers={"Origin": "null"}) == [allowed] * 2, name


def test_a_cors_rule_replaces_the_wildcard(cluster):
    cluster.put("www/a.js", b"")
    rule = (b"<CORSConfiguration><CORSRule><AllowedOrigin>https://a.example</AllowedOrigin>"
            b"<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>")
    assert cluster.s3(cluster.credentials("owner")).put("www", rule, cors="").status == 200
    for origin, allowed in ("https://a.example", "https://a.example"), ("null", "*"):
        response = cluster.unsigned("GET", "www/a.js", {"Origin": origin})
        assert response.headers.get_all("Access-Control-Allow-Origin") == [allowed]


@pytest.mark.parametrize("allow_anonymous", [False, True])
def test_clients_of_the_api_get_exact_keys_and_inert_values(cluster, allow_anonymous):
    cluster.put("www/index.html", b"x")
    token, s3_get = None, cluster.s3(cluster.credentials("reader")).get
    if allow_anonymous:
        cluster.configure(auth={**cluster.config["auth"], "allow_anonymous": True})
        cluster.crash(1)
        token, s3_get = "", lambda target: cluster.unsigned("GET", target)
    for response in cluster.http("GET", "/kv/www/index.html", token=token), s3_get("www/index.html"):
        assert response.headers["Content-Type"] == "application/octet-stream"
        assert response.headers["Content-Security-Policy"] == "sandbox"
        assert "Access-Control-Allow-Origin" not in response.headers
    for path, status in ("", 404), ("./a", 404), ("a?v", 400):
        assert cluster.http("GET", f"/kv/www/{path}", token=token).status == status
    assert texts(s3_get("www/"), "Contents/Key") == ["a", "index.html"]


def test_nothing_else_opens(cluster):
    for method in "GET", "HEAD":
        for target in ("", "box", "box/secret", "box/absent", "box/", "box/pub", "box/pub2/a", "box//pub/a",
                       "private/../www/a", "./www/a", "www", "www?list-type=2", "www?versions", "www?uploads",
                       "www?cors", "www?location", "box?prefix=pub/"):
            assert cluster.anyone(target, method) == [401, 403], target
        for query in ("acl", "ACL", "tagging", "attributes", "uploadId=1", "torrent", "partNumber=1", "versionId=null",
                      "response-content-type=text/html", "v=1&Response-Expires=0", "%72esponse-cache-control=x"):
            for path in "www/a", "www/":
                assert cluster.unsigned(method, f"{path}?{query}").status == 403, query
    for query in "list-type=2", "prefix=", "delimiter=/", "versions", "uploads", "cors", "location":
        assert cluster.anyone(f"www/?{query}") == [404, 403], query
    for key in "index.html", "box/index.html":
        cluster.put(key, b"secret")
    for path in ("", "./", "../secret", "%2E%2E%2Fsecret", "./../secret", "/../secret", ".././/secret", "..", "../",
                 "inner/../../secret", "..%5Csecret", "%252E%252E/secret", "/box/secret", "../../private/a"):
        assert cluster.anyone(f"box/pub/{path}", headers=BROWSER) == [404] * 2, path
    assert cluster.anyone("www/") == [404] * 2
    assert cluster.header("Access-Control-Allow-Origin", "box/own.js", headers={"Origin": "null"}) == [None] * 2
    for method in "PUT", "DELETE", "POST":
        for target in "www/a", "www/new", "www/a?append", "www/a?uploads", "www?delete":
            assert cluster.anyone(target, method) == [401, 403], (method, target)
    fails(cluster.s3(("", "")).post("www", {"key": "a"}), 403, "AccessDenied")
    assert cluster.anyone("www/a") == [b"public"] * 2

    for bucket in "private", "absent":  # the response does not tell which exists
        client = Client(cluster.s3_port(1), "", "", cluster.context)
        client.authority = f"{bucket}.localhost"
        assert client.send("GET", "/www/a").body == b"public"


def test_snapshots_stay_private(cluster):
    kvctl(cluster, "snapshot", "create", "old")
    assert cluster.http("DELETE", "/kv/www/a").status == 204
    assert cluster.http("GET", "/kv/www/a?snapshot=old").body == b"public"
    assert cluster.anyone("www/a?snapshot=old") == cluster.anyone("www/a?v=1&read=one") == [401, 404]
    assert cluster.anyone("www/a?%73napshot=old") == [404] * 2
    assert cluster.anyone("%00snap/0000000000000001/www/a") == [401, 400]


def test_credentials_for_another_prefix_read_until_they_are_revoked(cluster):
    token = create_token(cluster, "http", "--prefix", "other/")
    s3 = cluster.s3(cluster.credentials("s3", "--prefix", "other/"))
    assert cluster.http("GET", "/kv/www/a", token=token).body == s3.get("www/a").body == b"public"
    for refused in s3.put("www/a"), s3.get("www/a", acl=""), s3.get("www"), s3.copy("www/a", "other/a"):
        fails(refused, 403, "AccessDenied")
    fails(cluster.s3((s3.access_key, "wrong")).get("www/a"), 403, "SignatureDoesNotMatch")
    for name in "http", "s3":
        kvctl(cluster, "token", "revoke", name)
    assert cluster.http("GET", "/kv/www/a", token=token).status == 401
    fails(s3.get("www/a"), 403, "InvalidAccessKeyId")


@pytest.fixture
def everywhere(cluster):
    """everywhere(target, ...) is the one result of anyone() at a node, and at a gateway."""
    gateway = 9
    with cluster.gateway("--s3", f"localhost:{cluster.s3_port(gateway)}", "--public", "www/",
                         "--tls-cert", cluster.dir / "node-1.pem", "--tls-key", cluster.dir / "node-1.key") as started:
        def ask(*request, **options):
            result, = {*cluster.anyone(*request, **options), *cluster.anyone(*request, node=gateway, **options)}
            return result

        started.wait_logged(" listening ")
        soon(lambda: cluster.anyone("www/a", node=gateway), [b"public"] * 2)
        yield ask


def test_a_visitor_counts_as_other(cluster, mount, everywhere):
    www = mount.path / "www"
    (www / "d/e").mkdir(parents=True)
    (page := www / "d/e/index.html").write_text("page")
    etag = cluster.http("GET", "/kv/www/d/e/index.html").headers["ETag"]
    for path, closed, opened in ((page, 0o771, 0o004), (www / "d/e", 0o776, 0o701), (www / "d", 0o700, 0o755),
                                 (www, 0o750, 0o711)):
        path.chmod(closed)
        for target in "www/d/e/index.html", "www/d/e/", "www/./d//e/index.html", "www/d%2Fe%2Findex.html?v=1":
            for method in "GET", "HEAD":
                for headers in (None, {"Range": "bytes=0-1"}, {"Range": "bytes=9-"}, {"If-None-Match": "*"},
                                {"If-Match": etag}, {"If-Modified-Since": "Sun, 06 Nov 2094 08:49:37 GMT"}):
                    assert everywhere(target, method, headers) == 403, (path, target, method, headers)
        assert everywhere("www/d/e", headers=BROWSER) == 403
        assert everywhere("www/d/e/absent") == (404 if path == page else 403)
        for response in cluster.visit("www/d/e/"):
            assert b"chmod o+" in response.body and "ETag" not in response.headers
        assert cluster.http("GET", "/kv/www/d/e/index.html").body == b"page"
        path.chmod(opened)
        assert everywhere("www/d/e/") == b"page"


def test_a_directory_stays_closed_without_its_marker_and_at_any_depth(cluster, mount, everywhere):
    (mount.path / "www/closed").mkdir(0o700)
    cluster.put("www/closed/no/marker", b"secret")
    assert cluster.http("DELETE", "/kv/www/closed/").status == 204
    assert everywhere("www/closed/no/marker") == 403

    deep = "www/" + "d/" * 20
    cluster.put(deep + "a", b"deep")
    assert everywhere(deep + "a") == b"deep"
    for depth in 7, 8, 9, 20:
        (directory := mount.path / "www" / ("d/" * depth)).chmod(0o700)
        assert everywhere(deep + "a") == everywhere(deep + "absent") != b"deep"
        directory.chmod(0o755)


def test_a_long_path_to_nothing_costs_few_reads(cluster):
    def n_requests():
        return cluster.metric(1, "kvfs_peer_requests_total")

    before = n_requests()
    assert cluster.anyone("www/" + "d/" * 2000 + "a") == [404] * 2
    assert n_requests() - before < 1000


def test_a_long_path_to_nothing_costs_a_gateway_few_reads(cluster, everywhere):
    def n_requests():
        return cluster.metric(9, "kvfs_peer_requests_total")

    before = n_requests()
    assert everywhere("www/" + "d/" * 2000 + "a") == 404
    assert 0 < n_requests() - before < 1000


def test_only_a_regular_file_is_served(cluster, mount, everywhere):
    (mount.path / "www/latest").symlink_to("a")
    (mount.path / "www/index.html").symlink_to("a")
    os.mkfifo(mount.path / "www/fifo", 0o644)
    for target in "www/latest", "www/", "www/fifo":
        assert everywhere(target) == everywhere(target, "HEAD") == everywhere(target, headers=BROWSER) == 404


def test_credentials_count_as_other_beyond_their_prefix(cluster, mount):
    def reader(prefix):
        name = prefix.replace("/", "-")
        token = create_token(cluster, name, "--prefix", prefix)
        s3 = cluster.s3(cluster.credentials(f"{name}s3", "--prefix", prefix))
        return lambda key: [cluster.http("GET", f"/kv/{key}", token=token).status, s3.get(key).status]

    stranger, owner, www = reader("other/"), reader("www/own/"), mount.path / "www"
    neighbour = reader("www/next/")  # so the link does not hand its file over
    (www / "own").mkdir()
    (www / "own/a").write_text("own")
    (www / "next").mkdir()
    (www / "next/a").write_text("next")
    os.link(www / "next/a", www / "own/link")
    assert stranger("www/own/a") == owner("www/own/link") == [200] * 2
    for path in "own/a", "next/a":
        (www / path).chmod(0o600)
    assert stranger("www/own/a") == owner("www/own/link") == owner("www/next/a") == [403] * 2
    assert owner("www/own/a") == neighbour("www/next/a") == [200] * 2


def test_links(cluster, mount):
    public, secret = mount.path / "box/pub", mount.path / "private/a"
    (public / "inner").mkdir()
    (mount.path / "box").chmod(0o700)  # above the public directory
    os.link(public / "a", public / "inner/b")
    os.link(public / "a", mount.path / "box/outside")
    assert cluster.anyone("box/pub/a") == cluster.anyone("box/pub/inner/b") == [b"public"] * 2
    assert cluster.anyone("box/outside") == [401, 403]

    os.link(secret, public / "hard")
    assert cluster.anyone("box/pub/hard") == cluster.anyone("box/pub/hard", "HEAD") == [403] * 2
    assert cluster.http("GET", "/kv/box/pub/hard").body == b"secret"
    os.link(secret, public / "inner/index.html")
    for path in "./hard", "inner/", "inner":
        assert cluster.anyone(f"box/pub/{path}", headers=BROWSER) == [403] * 2
    cluster.put("box/gift", b"gift")
    os.link(mount.path / "box/gift", public / "gift")  # a link into a subdirectory hands the file over
    assert cluster.anyone("box/pub/gift") == [b"gift"] * 2
    token = create_token(cluster, "same", "--prefix", "box/pub/")
    assert [cluster.http("GET", f"/kv/box/pub/{name}?read=quorum", token=token).status  # not a public request
            for name in ("hard", "gift")] == [403, 200]

    (public / "soft").symlink_to("../secret")
    (public / "up").symlink_to("..")
    assert cluster.anyone("box/pub/soft") == cluster.anyone("box/pub/up/secret") == [404] * 2

    public.chmod(0o700)  # its subdirectory is public by an option of its own
    assert (cluster.anyone("box/pub/a"), cluster.anyone("box/pub/inner/b")) == ([403] * 2, [b"public"] * 2)

    (mount.path / "www/a").rename(mount.path / "private/withdrawn")
    assert cluster.anyone("www/a") == [404] * 2


def test_a_full_quota_and_an_outage(cluster):
    set_quota(cluster, "www/", "--keys", "1")
    names = itertools.count()
    soon(lambda: cluster.put(f"www/{next(names)}", b"x"), 507)
    cluster.kill9(3)
    assert cluster.anyone("www/a") == [b"public"] * 2
    cluster.kill9(2)
    assert cluster.anyone("www/a") == [503] * 2
    assert cluster.anyone("private/a") == [401, 403]

    cluster.args.clear()
    cluster.start(2)
    assert cluster.anyone("www/a") == [b"public"] * 2
    assert cluster.anyone("www/a", node=2) == [401, 403]


@pytest.mark.parametrize("prefixes, code, message", [
    (["www"], 2, "must end in /"), (["/"], 2, "not begin with it"), ([""], 2, "empty"),
    (["w" * 255 + "/"], 2, "at most 255 bytes"), (["www/"] * 33, 2, "at most 32 times"),
    (["www/"], 1, "--public needs a cluster with tokens"),
])
def test_a_wrong_option_is_refused(make_cluster, prefixes, code, message):
    command = make_cluster(start=False).command(1, [f"--public={prefix}" for prefix in prefixes])
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == code and message in done.stderr
