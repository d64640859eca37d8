"""test_certificates.py - kvctl init and cert, operators' own certificates, and the errors for bad ones."""
import json
import shutil
import ssl
import subprocess
import time

from clusters.stand_ins import serving
from kvctl import kvctl, run
from kvtest import Claims, eq, has, wait_until
from clusters.secured import SecuredCluster

LOCALHOST = "subjectAltName=DNS:localhost"
CA = "basicConstraints=critical,CA:TRUE"


def contents(folder):
    return {f.name: f.read_bytes() for f in folder.iterdir()}


def openssl(c, words, data=None):
    return subprocess.run(["openssl", *words.split()], cwd=c.dir, input=data, capture_output=True, check=True).stdout


def make(c, name, issuer, extension, days=30, key="ec -pkeyopt ec_paramgen_curve:P-256", usage=None, digest="sha256"):
    """Writes NAME.pem and NAME.key with OpenSSL. Without an issuer it is self-signed."""
    usage = usage or ("keyCertSign" if extension.startswith(CA) else "digitalSignature")
    csr = openssl(c, f"req -new -nodes -newkey {key} -keyout {name}.key -subj /CN={name} "
                     f"-addext {extension} -addext keyUsage=critical,{usage}")
    signer = f"-CA {issuer}.pem -CAkey {issuer}.key" if issuer else f"-key {name}.key"
    openssl(c, f"x509 -req -{digest} {signer} -copy_extensions copy -days {days} -out {name}.pem", csr)


def stand_in(c, name):
    """Serves this certificate at the address of node 1, since a node would refuse to."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(c.dir / f"{name}.pem", c.dir / f"{name}.key")
    return serving(c.port(1), lambda *_: None, context)


def served(c):
    with c.connect().sock as s:
        return s.getpeercert()


with Claims() as t, SecuredCluster(1, store="memory", start=False) as c:
    new = c.dir / "new"

    with t.claim("init refuses bad operands and writes nothing"):
        for args in (["a"], ["a=h"], ["ca=h:1"], ["../a=h:1"], ["=h:1"], ['a=h":1'], ["a=h:1", "a=h:2"],
                     ["a=h:1", "b=h:1"], ["a=h:1", "--replication-factor", "2"]):
            kvctl(None, "init", new, *args, code=2)
            assert not new.exists(), args

    with t.claim("init writes every file, keeps secrets private, and says where they go"):
        told = run(None, "init", new, "a=a.example:1", "b=[::1]:2")
        eq(told["nodes"]["b"], ["cluster.json", "ca.pem", "node.token", "b.pem", "b.key"])
        eq(set(contents(new)), {*told["nodes"]["a"], *told["nodes"]["b"], *told["administrator"]})
        for f in new.iterdir():
            eq(f.stat().st_mode & 0o777, 0o600 if f.suffix in (".key", ".token") else 0o644, f.name)
        config = json.loads((new / "cluster.json").read_text())
        eq([config[k] for k in ("hash", "query_plus", "replication_factor")], ["fnv1a-mix", "space", 2])
        openssl(c, "verify -x509_strict -CAfile new/ca.pem -verify_hostname a.example new/a.pem")
        openssl(c, "verify -x509_strict -CAfile new/ca.pem -verify_ip ::1 new/b.pem")

    with t.claim("init overwrites nothing, even if only its last file exists"):
        for f in list(new.iterdir()):
            if f.name != "b.key":
                f.unlink()
        before = contents(new)
        has(kvctl(None, "init", new, "a=h:1", "b=h:2", code=1).stderr, b"b.key: File exists")
        eq(contents(new), before)

    with t.claim("cert refuses bad operands"):
        for args in [], ["nobody"], ["ca", "h"], ["node-1", "h:1"], ["node-1", "--days", "0"], ["node-1", "--new-ca"]:
            kvctl(c, "cert", *args, code=2)

    with t.claim("a wrong tls or auth section is refused by name"):
        for section, message in (({"tls": True}, "tls: needs an object"), ({"tls": {}}, "tls: ca_file: missing"),
                                 ({"tls": {"ca_file": "ca.pem", "mode": "on"}}, 'tls: mode: "on" is not'),
                                 ({"tls": {"ca_file": "none.pem"}}, "none.pem: No such file"),
                                 ({"tls": {"ca_file": "ca.key"}}, "ca.key: expected certificates"),
                                 ({"auth": {"admin_sha256": "00"}}, "auth: admin_sha256: needs 64"),
                                 ({"auth": {"allow_anonymous": 0}}, "allow_anonymous: needs a boolean")):
            (c.dir / "wrong.json").write_text(json.dumps({**c.config, **section}))
            has(c.refused_start(1, "--config", "wrong.json"), message)

    make(c, "expired", "ca", LOCALHOST, days=0)
    make(c, "untrusted", None, LOCALHOST)
    make(c, "misnamed", "ca", "subjectAltName=DNS:other.example,IP:127.0.0.1")
    made = (c.dir / "expired.pem").stat().st_mtime
    wait_until(lambda: time.time() > made + 1.1, 30, "the certificate expires")  # any speed: it waits for a date
    for name, message in ("expired", "expired"), ("untrusted", "is not trusted"), ("misnamed", "is not valid for"):
        with t.claim(f"a node and a client both explain a certificate that is {name}"):
            has(c.refused_start(1, "--tls-cert", f"{name}.pem", "--tls-key", f"{name}.key"), f"certificate {message}")
            with stand_in(c, name):
                has(kvctl(c, "du", code=3).stderr.decode(), message)
                problem = run(c, "status", code=3)["problems"][-1]
                has(problem["cause"], message)
                has(problem["next_step"], "kvctl cert")

    make(c, "rsa1024", "ca", LOCALHOST, key="rsa:1024")
    make(c, "sha1", "ca", LOCALHOST, digest="sha1")
    make(c, "any-purpose", "ca", f"{LOCALHOST} -addext extendedKeyUsage=anyExtendedKeyUsage")
    make(c, "no-signing", "ca", LOCALHOST, usage="nonRepudiation")
    make(c, "root", None, CA)  # kvctl's CA allows no intermediate ones
    with open(c.dir / "ca.pem", "ab") as cas:
        cas.write((c.dir / "root.pem").read_bytes())
    make(c, "weak-ca", "root", CA, key="rsa:1024")
    make(c, "client-ca", "root", f"{CA} -addext extendedKeyUsage=clientAuth")
    for issuer in "weak-ca", "client-ca":
        make(c, f"of-{issuer}", issuer, LOCALHOST)
        with open(c.dir / f"of-{issuer}.pem", "ab") as chain:
            chain.write((c.dir / f"{issuer}.pem").read_bytes())
    for name, message in {"rsa1024": "too weak", "sha1": "too weak", "of-weak-ca": "too weak",
                          "any-purpose": "lacks serverAuth", "of-client-ca": "lacks serverAuth",
                          "no-signing": "lacks digitalSignature"}.items():
        with t.claim(f"a node refuses the certificate {name}, as its peers would"):
            with stand_in(c, name):
                has(kvctl(c, "du", code=3).stderr.decode(), "is not trusted")
            has(c.refused_start(1, "--tls-cert", f"{name}.pem", "--tls-key", f"{name}.key"), message)

    with t.claim("an IP address is verified like a name"), stand_in(c, "node-1"):
        by_ip = {**c.config, "nodes": [{"id": "node-1", "addr": f"127.0.0.1:{c.port(1)}"}]}
        (c.dir / "ip.json").write_text(json.dumps(by_ip))
        has(kvctl(None, "--config", c.dir / "ip.json", "du", code=3).stderr, b"is not valid for")

    with t.claim("a node refuses the key of another certificate"):
        has(c.refused_start(1, "--tls-key", "ca.key"), "does not match the key")

    with t.claim("a running node ignores a bad certificate, and takes up a renewed one"):
        c.start()
        before = served(c)
        shutil.copy(c.dir / "untrusted.pem", c.dir / "node-1.pem")
        c.wait_logged(1, "reload-failed")
        eq(served(c), before)
        for part in "key", "pem":
            shutil.copy(c.dir / f"rsa1024.{part}", c.dir / f"node-1.{part}")
        c.wait_logged(1, "too weak")
        eq(served(c), before)
        (c.dir / "node-1.key").chmod(0o640)
        kvctl(c, "cert", "node-1", "alias.example", "--days", "3")
        wait_until(lambda: served(c) != before, 30, "it serves the new one")
        eq(served(c)["subjectAltName"], (("DNS", "localhost"), ("DNS", "alias.example"), ("DNS", "node-1")))
        eq((c.dir / "node-1.key").stat().st_mode & 0o777, 0o640)

    with t.claim("status and metrics show when the certificate expires"):
        expires = ssl.cert_time_to_seconds(served(c)["notAfter"])
        eq(c.metric(1, "kvfs_certificate_expiry_timestamp_seconds"), expires)
        has(c.status()["certificate_expires"], time.strftime("%FT%T", time.gmtime(expires)))

    with t.claim("an operator's RSA certificate works with its intermediate CA, and not without"):
        eq(c.stop(), [0])
        make(c, "ca", None, CA)
        make(c, "middle", "ca", CA)
        make(c, "node-1", "middle", LOCALHOST, key="rsa:2048")
        has(c.refused_start(1), "is not trusted")
        with open(c.dir / "node-1.pem", "ab") as chain:
            chain.write((c.dir / "middle.pem").read_bytes())
        c.start()
        assert c.http("PUT", "/kv/a", b"1").status < 300
