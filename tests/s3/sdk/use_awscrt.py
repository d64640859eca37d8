"""use_awscrt.py ENDPOINT BUCKET - run by test_sdks.py."""
import os
import pathlib
import sys
import urllib.parse

from awscrt import auth, http, io, s3

endpoint, bucket = urllib.parse.urlsplit(sys.argv[1]), sys.argv[2]
credentials = auth.AwsCredentialsProvider.new_static(os.environ["AWS_ACCESS_KEY_ID"],
                                                     os.environ["AWS_SECRET_ACCESS_KEY"])
tls = io.TlsContextOptions()
tls.override_default_trust_store_from_path(None, os.environ["AWS_CA_BUNDLE"])
client = s3.S3Client(region="us-east-1", signing_config=s3.create_default_s3_signing_config(
    region="us-east-1", credential_provider=credentials),
    tls_connection_options=io.ClientTlsContext(tls).new_connection_options())


def transfer(kind, method, key, headers=(), **options):
    request = http.HttpRequest(method, f"/{bucket}/{key}", http.HttpHeaders([("Host", endpoint.netloc), *headers]))
    client.make_request(type=kind, request=request, **options).finished_future.result(30)


def download(key):
    transfer(s3.S3RequestType.GET_OBJECT, "GET", key, recv_filepath="downloaded",
             checksum_config=s3.S3ChecksumConfig(validate_response=True))
    return pathlib.Path("downloaded").read_bytes()


foreign = pathlib.Path("foreign").read_bytes()
assert (download("foreign"), download("empty")) == (foreign, b"")
for name, data in ("large", 2 * foreign), ("small", b"small"), ("nothing", b""):
    pathlib.Path(name).write_bytes(data)
    checksum = s3.S3ChecksumConfig(s3.S3ChecksumAlgorithm.CRC32, s3.S3ChecksumLocation.TRAILER)
    transfer(s3.S3RequestType.PUT_OBJECT, "PUT", name, [("Content-Length", str(len(data)))], send_filepath=name,
             checksum_config=checksum)
    assert download(name) == data
