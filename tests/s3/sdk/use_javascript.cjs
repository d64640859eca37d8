// use_javascript.cjs ENDPOINT BUCKET - run by test_sdks.py. Needs these four packages.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const sdk = require("@aws-sdk/client-s3");
const {Upload} = require("@aws-sdk/lib-storage");
const {createPresignedPost} = require("@aws-sdk/s3-presigned-post");
const {getSignedUrl} = require("@aws-sdk/s3-request-presigner");

const [endpoint, Bucket] = process.argv.slice(2);
const s3 = new sdk.S3({endpoint});

async function download(Key) {
    return Buffer.from(await (await s3.getObject({Bucket, Key})).Body.transformToByteArray());
}

async function presigned(command, request) {
    const response = await fetch(await getSignedUrl(s3, command), request);
    assert.equal(response.status, 200);
    return response;
}

async function main() {
    const foreign = fs.readFileSync("foreign");
    assert.ok((await download("foreign")).equals(foreign));
    assert.equal((await download("empty")).length, 0);
    await new Upload({client: s3, params: {Bucket, Key: "large", Body: fs.createReadStream("foreign")}}).done();
    await s3.copyObject({Bucket, Key: "copy", CopySource: encodeURIComponent(`/${Bucket}/large`)});
    assert.ok((await download("copy")).equals(foreign));
    await s3.putObject({Bucket, Key: "stream", Body: fs.createReadStream("foreign")});
    assert.ok((await download("stream")).equals(foreign));

    const note = {Bucket, Key: "é +note"};
    await presigned(new sdk.PutObjectCommand(note), {method: "PUT", body: "hello"});
    assert.equal(await (await presigned(new sdk.GetObjectCommand(note))).text(), "hello");
    const upload = {...note, UploadId: (await s3.createMultipartUpload(note)).UploadId};
    const part = await presigned(new sdk.UploadPartCommand({...upload, PartNumber: 1}), {method: "PUT", body: "part"});
    await s3.completeMultipartUpload(
        {...upload, MultipartUpload: {Parts: [{PartNumber: 1, ETag: part.headers.get("ETag")}]}});
    assert.equal(String(await download(note.Key)), "part");

    const {url, fields} = await createPresignedPost(s3, {Bucket, Key: "up/${filename}"});
    const body = new FormData();
    Object.entries(fields).forEach(([name, value]) => body.append(name, value));
    body.append("file", new Blob(["sent"]), "f");
    assert.equal((await fetch(url, {method: "POST", body})).status, 204);
    assert.equal(String(await download("up/f")), "sent");
}

main();
