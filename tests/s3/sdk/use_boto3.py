"""use_boto3.py ENDPOINT BUCKET - run by test_sdks.py."""
import pathlib
import sys
import urllib.request

import boto3

endpoint, name = sys.argv[1:]
bucket = boto3.resource("s3", endpoint_url=endpoint).Bucket(name)
s3 = bucket.meta.client
foreign = pathlib.Path("foreign").read_bytes()


def download(key):
    bucket.download_file(key, "downloaded")
    return pathlib.Path("downloaded").read_bytes()


def fetch(url, **request):
    with urllib.request.urlopen(urllib.request.Request(url, **request)) as response:
        return response.read()


assert (download("foreign"), download("empty")) == (foreign, b"")
bucket.upload_file("foreign", "a b+c")
bucket.copy({"Bucket": name, "Key": "a b+c"}, "copy")
assert download("copy") == foreign
assert s3.get_object(Bucket=name, Key="a b+c", PartNumber=2)["Body"].read() == foreign[8 << 20:]
got = s3.get_object_attributes(Bucket=name, Key="a b+c", ObjectAttributes=["ObjectParts"])
assert got["ObjectParts"]["TotalPartsCount"] == 2

for body in b"", b"after an empty one":
    s3.put_object(Bucket=name, Key="small", Body=body)
    assert download("small") == body
assert [found.key for found in bucket.objects.filter(Prefix="a b+")] == ["a b+c"]

note = {"Bucket": name, "Key": "é +note"}
url = s3.generate_presigned_url("put_object", {**note, "ContentType": "text/plain", "Metadata": {"by": "ann"}})
fetch(url, method="PUT", data=b"hello", headers={"Content-Type": "text/plain", "x-amz-meta-by": "ann"})
assert fetch(s3.generate_presigned_url("get_object", {**note, "ResponseContentDisposition": "inline; a=b"})) == b"hello"
assert b"<Key>small</Key>" in fetch(s3.generate_presigned_url("list_objects", {"Bucket": name}))
part = {**note, "UploadId": s3.create_multipart_upload(**note)["UploadId"]}
fetch(s3.generate_presigned_url("upload_part", {**part, "PartNumber": 1}), method="PUT", data=b"part",
      headers={"Content-Type": ""})
assert s3.list_parts(**part)["Parts"][0]["Size"] == 4
s3.abort_multipart_upload(**part)

form = s3.generate_presigned_post(name, "up/${filename}", Conditions=[["content-length-range", 1, 9]])
parts = [(f'name="{field}"', value) for field, value in form["fields"].items()]
parts.append(('name="file"; filename="f"', "sent"))
body = "".join(f"--cut\r\nContent-Disposition: form-data; {names}\r\n\r\n{value}\r\n" for names, value in parts)
fetch(form["url"], data=f"{body}--cut--".encode(), headers={"Content-Type": "multipart/form-data; boundary=cut"})
assert download("up/f") == b"sent"

assert (bucket.Versioning().status, bucket.Acl().grants[0]["Permission"]) == (None, "FULL_CONTROL")
bucket.object_versions.delete()
bucket.delete()
