"""test_sdks.py - Amazon's SDKs with their defaults, against a secured node. sdk/ has what each of them does.

KVTEST_BOTO3 selects another Python than Debian's; awscrt is tried if that has version 0.19 or later.
The JavaScript SDK is tried if NODE_PATH is the node_modules that has it.
"""
import os
import pathlib
import subprocess

from kvtest import Claims, eq, unavailable
from clusters.s3 import MIB, SecuredS3, enter_own_network

HERE = pathlib.Path(__file__).resolve().parent
PYTHON = os.environ.get("KVTEST_BOTO3", "/usr/bin/python3")
NODE_PATH = os.environ.get("NODE_PATH", "")


def succeeds(*command):
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def use(c, bucket, *command):
    """The bucket has two objects that S3 did not write: `foreign`, a copy of the file of that name, and `empty`."""
    access_key, secret = c.credentials(bucket)
    foreign = os.urandom(9 * MIB + 1)
    (c.dir / "foreign").write_bytes(foreign)
    eq([c.http("PUT", f"/kv/{bucket}/{key}", body).status for key, body in (("foreign", foreign), ("empty", b""))],
       [201, 201])
    env = {"PATH": os.environ["PATH"], "HOME": c.dir, "NODE_PATH": NODE_PATH, "AWS_EC2_METADATA_DISABLED": "true",
           "AWS_ACCESS_KEY_ID": access_key, "AWS_SECRET_ACCESS_KEY": secret,
           **dict.fromkeys(("AWS_REGION", "AWS_DEFAULT_REGION"), "us-east-1"),
           **dict.fromkeys(("AWS_CA_BUNDLE", "SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"), c.dir / "ca.pem")}
    done = subprocess.run([*command, f"https://127.0.0.1:{c.s3_port(1)}", bucket], env=env, cwd=c.dir, timeout=120,
                          capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr[-2000:]


enter_own_network()
with Claims() as claims, SecuredS3(1, rf=1, fsync="never", hosts={1: "127.0.0.1"}) as cluster:
    with claims.claim("boto3 transfers, copies, presigns, posts forms and empties a bucket"):
        if not succeeds(PYTHON, "-c", "import boto3"):
            unavailable("python3-boto3")
        use(cluster, "boto3", PYTHON, HERE / "sdk/use_boto3.py")
    if succeeds(PYTHON, "-c", "from awscrt.s3 import S3ChecksumConfig, create_default_s3_signing_config"):
        with claims.claim("awscrt downloads empty and foreign objects, and uploads in parts"):
            use(cluster, "awscrt", PYTHON, HERE / "sdk/use_awscrt.py")
    if pathlib.Path(NODE_PATH, "@aws-sdk/client-s3").is_dir():
        with claims.claim("the JavaScript SDK transfers, presigns and posts forms"):
            use(cluster, "javascript", "node", HERE / "sdk/use_javascript.cjs")
