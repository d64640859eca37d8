/*
 * make_seeds.c - make_seeds DIR writes the inputs from which each fuzz target starts to
 * DIR/TARGET/: messages and records made by the real encoders, texts that are valid or nearly so,
 * and short sequences of choices.
 *
 * What fuzzing has found is in tests/fuzz/corpus/, and invalid cluster.json files are in
 * tests/golden/.
 */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "common/client/journal/codec.h"
#include "common/proto/message.h"
#include "tests/fuzz/grammar.h"
#include "tests/lib/unit/layouts.h"

#define HEX_256 "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

static const char *dir;

static void save(const char *target, unsigned i, struct span bytes)
{
    char path[4096];
    FILE *f;

    (void)snprintf(path, sizeof path, "%s/%s", dir, target);
    CLAIM(mkdir(path, 0777) == 0 || errno == EEXIST);
    (void)snprintf(path, sizeof path, "%s/%s/seed-%02u", dir, target, i);
    f = fopen(path, "wb");
    CLAIM(f != NULL && fwrite(bytes.data, 1, bytes.len, f) == bytes.len && fclose(f) == 0);
}

/* --- records and messages --------------------------------------------------------------------- */

/* Choices for the grammar that differ from seed to seed. */
static struct input choices(unsigned i, uint8_t bytes[256])
{
    for (unsigned k = 0; k < 256; k++)
        bytes[k] = (uint8_t)(k < 2 ? i : (i * 37 + k * 11) >> 2);
    return (struct input){bytes, 256};
}

static void make_records(void)
{
    struct span key = grammar_key(2);

    for (unsigned i = 0; i < 16; i++) {
        uint8_t bytes[256];
        struct input in = choices(i * 17, bytes);
        struct made made = {0};
        struct buf out = {0};
        struct record r;

        grammar_record(&in, (struct ballot){i, i & 1, 0}, &made, &r);
        buf_u8(&out, i & 1);
        buf_u8(&out, (uint8_t)key.len);
        buf_add_span(&out, key);
        record_encode(&out, key, &r);
        save("record", i, buf_span(&out));
        made_fini(&made);
        buf_fini(&out);
    }
}

/* The first choice is the kind: all kinds of both are made. */
static void make_messages(void)
{
    struct span key = grammar_key(2);

    for (unsigned i = 0; i < 26; i++) {
        uint8_t bytes[256];
        struct input in = choices(i, bytes);
        struct made made = {0};
        struct buf out = {0};
        struct message m;
        struct answer a;

        buf_u8(&out, 1);
        if (i < 14) {
            buf_u8(&out, 0);
            buf_u8(&out, 0);
            grammar_request(&in, 7, &made, &m);
            message_encode(&out, &m);
        } else {
            buf_u8(&out, 1);
            buf_u8(&out, (uint8_t)key.len);
            buf_add_span(&out, key);
            grammar_answer(&in, 0, 1000, &made, &a);
            answer_encode(&out, key, &a);
            buf_add_span(&out, buf_span(&made.bytes));
        }
        save("message", i, buf_span(&out));
        made_fini(&made);
        buf_fini(&out);
    }
}

static void make_entries(void)
{
    for (unsigned i = 0; i < 4; i++) {
        uint8_t bytes[256];
        struct input in = choices(i + 3, bytes);
        struct buf out = {0};

        buf_u8(&out, 1);
        buf_u8(&out, 2);
        buf_u8(&out, 0);
        (void)grammar_entries(&in, &out);
        save("message", 26 + i, buf_span(&out));
        buf_fini(&out);
    }
}

/* --- texts ------------------------------------------------------------------------------------ */

/* Each begins with the bytes that say what it is. */
static const struct {
    const char *target;
    const char *bytes;
    size_t len;
} texts[] = {
#define TEXT(target, s)                                                                            \
    {                                                                                              \
        target, s, sizeof(s) - 1                                                                   \
    }
    TEXT("bundle", "{\"kvfs_bundle\":1,\"name\":\"a\",\"addr\":\"h:1\",\"files\":{"
                   "\"cluster.json\":\"{}\",\"ca.pem\":\"c\",\"node.token\":\"n\",\"a.pem\":\"p\","
                   "\"a.key\":\"k\",\"mount.token\":\"m\"}}"),
    TEXT("bundle", "{\"kvfs_bundle\":1,\"name\":\"web\",\"files\":{\"ca.pem\":\"c\","
                   "\"cluster.json\":\"{}\"}}"),
    TEXT("names", "\0a/b//c/../.x%\xff y+?"),
    TEXT("names", "\0/"),
    TEXT("names", "\0%00key/%2500+/%2E/dir/"),
    TEXT("names", "\1a%2Fb/%2e%2E/%c3%a4+%zz"),
    TEXT("names", "\2%00/%2E/%2E%2E/%00key"),
    TEXT("names", "\2a/%2500key/%25252E"),
    TEXT("names", "\0.kvfs/%2Ekvfs"),
    TEXT("names", "\2%2Ekvfs/%252Ekvfs"),
    TEXT("names", "\2%252Ekvfs/.kvfs"),
    TEXT("names", "\3\3\0a/bc/d"),
    TEXT("lines",
         "{\"position\":\"9f3c-12\",\"key\":\"a/\\u00e4\",\"version\":\"1-2\",\"kind\":\"put\"}"),
    TEXT("lines", "{\"key_base64\":\"/w==\",\"on\":true,\"n\":7}"),
    TEXT("query", "\0prefix=a%2Fb&delimiter=/&limit=10&start_after="),
    TEXT("query", "\0prefix_base64=YS9i&start_after_base64=_-8="),
    TEXT("query", "\0cursor=YS9i_-8&start_after=a"),
    TEXT("query", "\0&&prefix&prefix=x&unknown=1"),
    TEXT("query", "\1any\0bytes\xff"),
    TEXT("query", "\2YW55AGJ5dGVz/w=="),
    TEXT("query", "\2-_"),
    TEXT("s3_header", "/b/k%20?prefix=a+b\nHost:h\nx-amz-date:20130524T000000Z\nRange:bytes=0-9\n"
                      "Authorization:AWS4-HMAC-SHA256 Credential=K/20130524/r/s3/aws4_request, "
                      "SignedHeaders=host;range;x-amz-date, Signature=" HEX_256),
    TEXT("s3_header", "/b?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Date=20130524T000000Z&"
                      "X-Amz-Credential=K%2F20130524%2Fr%2Fs3%2Faws4_request&X-Amz-Expires=60&"
                      "X-Amz-SignedHeaders=host&X-Amz-Signature=" HEX_256),
    TEXT("s3_header", "/b/k?response-expires=0\nx-amz-meta-A:1\nx-amz-meta-a:\nIf-Match:\"a\", *\n"
                      "Content-Encoding:aws-chunked, gzip\nx-amz-checksum-crc32:AAAAAA==\n"
                      "x-amz-content-sha256:STREAMING-UNSIGNED-PAYLOAD-TRAILER\n"
                      "x-amz-trailer:x-amz-checksum-crc32\nx-amz-decoded-content-length:5"),
    TEXT("s3_body", "\0<Delete><Quiet>true</Quiet><Object><Key>a&amp;</Key><ETag>*</ETag></Object>"
                    "</Delete>"),
    TEXT("s3_body", "\0<!DOCTYPE a [<!ENTITY b \"c\">]><s:Delete xmlns:s=\"x\">&b;</s:Delete>"),
    TEXT("s3_body", "\1<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>\"00\"</ETag>"
                    "<ChecksumCRC32>AAAAAA==</ChecksumCRC32></Part></CompleteMultipartUpload>"),
    TEXT("s3_body", "\0025\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n"),
    TEXT("s3_body", "\0020;chunk-signature=0\r\nx-amz-trailer-signature:" HEX_256 "\r\n\r\n"),
    TEXT("s3_body", "\0031;chunk-signature=" HEX_256 "\r\na\r\n0;chunk-signature=" HEX_256 "\r\n"),
    TEXT("s3_body", "\4</Key>]]>&\r\n\xc3\xa9"),
    TEXT("s3_body", "\5<CORSConfiguration><CORSRule><ID>a</ID><AllowedOrigin>https://*.example"
                    "</AllowedOrigin><AllowedMethod>PUT</AllowedMethod><AllowedHeader>*"
                    "</AllowedHeader><ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>5"
                    "</MaxAgeSeconds></CORSRule></CORSConfiguration>"),
    TEXT("s3_body", "\6\1aaaabbbbcccc\5\0\0\0\0\4\2\0\0\0\0\2"),
    TEXT("s3_body", "\7<LifecycleConfiguration><Rule><ID>a</ID><Filter><Prefix>b/</Prefix></Filter>"
                    "<Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule><Rule>"
                    "<Prefix/><Status>Disabled</Status><AbortIncompleteMultipartUpload>"
                    "<DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload>"
                    "</Rule></LifecycleConfiguration>"),
    TEXT("expiry_rules", "\0\0\0\0\0\0\0\1\0\0\0\0\0\0\0\7\1\1\0\0\0\1\0\0\0\0\0\0\0\0\0\0\6\0"
                         "\2\0a/\1\0x\3\0\0\0\0\0\0\0\0\3\0a/b\1\0y\1\0\0\0\7\0\0\0\2"),
    TEXT("tokens", "\3hhhhhhhhhhhhhhhhhhhhhhhhhhhhhhhh\1\2\0a/\1\0n\0\0\0\0\0\0\0\0\10\0password\1"
                   "\4\0\2\0b/\6\0\4\0a/l/"),
    TEXT("s3_header", "/k?acl&AWSAccessKeyId=K&Expires=9&x-amz-a=1&content-type=a&Signature="
                      "AAAAAAAAAAAAAAAAAAAAAAAAAAA%3D\nHost:b.s3-x.example.:80\nx-amz-b:1"),
    TEXT("s3_header", "/b\nAuthorization:AWS K:AAAAAAAAAAAAAAAAAAAAAAAAAAA=\n"
                      "Date:Sun, 06 Nov 1994 08:49:37 GMT"),
#define FIELD(name, value)                                                                         \
    "--x\r\nContent-Disposition: form-data; name=" name "\r\n\r\n" value "\r\n"
#define FORM(fields)                                                                               \
    "\0multipart/form-data; boundary=\"x\"\n" fields FIELD("file; filename=\"a/b\"",               \
                                                           "data\r\n-") "--x--\r\n"
    TEXT("s3_form", FORM(FIELD("key", "up/${filename}") FIELD("AWSAccessKeyId", "K") FIELD(
                        "policy", "e30=") FIELD("signature", "AAAAAAAAAAAAAAAAAAAAAAAAAAA="))),
    TEXT("s3_form",
         FORM(FIELD("x-amz-algorithm", "AWS4-HMAC-SHA256") FIELD("policy", "e3\r\n0=")
                  FIELD("x-amz-credential", "K/20130524/r/s3/aws4_request")
                      FIELD("x-amz-date", "20130524T000000Z") FIELD("x-amz-signature", HEX_256))),
    TEXT("s3_form", "\1{\"expiration\":\"2030-01-01T00:00:00.0Z\",\"conditions\":["
                    "{\"bucket\":\"b\"},[\"eq\",\"$key\",\"up/a\"],"
                    "[\"starts-with\",\"$content-type\",\"a/\"],"
                    "[\"content-length-range\",1,\"9\"]]}"),
    TEXT("write_query", "\0\0copy_from=a%2Fb+c&ttl=60"),
    TEXT("write_query", "\0\1move_from=a+b"),
    TEXT("write_query", "\0\0append&ttl=2147483647"),
    TEXT("write_query", "\1\0ttl=01"),
#define SIZE_AND_TIME "\12\0\0\0\0\0\0\0\0\0\144\247\263\266\340\15"
#define ABOUT "\0" SIZE_AND_TIME
    TEXT("conditions", ABOUT "*\n\n\n\n\nbytes=0-4"),
    TEXT("conditions", ABOUT "\"0000000000000007-0000000000000009\", W/\"x\"\n*\n\n\n\nbytes=-3"),
    TEXT("conditions", ABOUT "\n\nSun, 06 Nov 1994 08:49:37 GMT\nSunday, 06-Nov-94 08:49:37 GMT"),
    TEXT("conditions", ABOUT "\n\n\nSun Nov  6 08:49:37 1994\n\"0000000000000007-0000000000000009\""
                             "\nbytes=4-18446744073709551615"),
    TEXT("conditions", "\1" SIZE_AND_TIME "\nW/\"a\",\n\n\nx\nbytes=1-2,4-5"),
    TEXT("framing", "\0Host: x\r\nContent-Length: 5\r\n\r\n"),
    TEXT("framing", "\0Host: x\nTransfer-Encoding: chunked\n\n"),
    TEXT("framing", "\1Content-Length: 18446744073709551614\r\nA: b\r\n c\r\n\r\n"),
    TEXT("framing",
         "\0Host: x\r\nContent-Length: 5\0006\r\nTransfer-Encoding: gzip, chunked\r\n\r\n"),
    TEXT("mount_options", "ro,subdir=/a//%2E/b/,uid=7,umask=027,timeout=1.5,read=one,x-a=b"),
    TEXT("mount_options", "fsname=\"a,b\\\",allow_other,max_threads=9,attr_timeout=0,sync"),
    TEXT("block_list", "\1\0\0\0\0series-----\0\0\0\0checksum\3\0\0\0abc"),
    TEXT("deltas", "\43\0\1\0\0\0\0series-----\0\0\0\0checksum\0series-----\0\0\0\1checksum"
                   "\376\377\377\377\377\377\377\377\3\0\0\0abc"),
    /* sequences of choices: see step() of each */
    TEXT("replica", ""),
    TEXT("replica", "\0\1\0\0\2\6\0\0\0\2\0\0\2\6\0\2\1\0\3\11\0\0\0\0\0\1\2\1\0"),
    TEXT("replica", "\1\2\0\0\2\11\0\1\1\0\5\7\1\2\3\4\5\6\7\10\11\12\13\14\15\16\17\20"),
    TEXT("replica", "\0\4\100\0\2\1\5\0\0\0\0\3\1\1\0\5\1\0\0\0\0"),
    TEXT("blocks", "\0\10\0\0\0\0\0\0\0\0\11\0\0\0\0\0\2\0\7\377\377\376\376\376"),
    TEXT("blocks", "\0\2\0\0\0\0\0\140\0\0\7\0\0\0\0\377\377\376\376\376\376\376\376"),
    TEXT("tree", "\0\0\0\1\0\0\0\0\0\0\0\0\2\0\0\0\0\0\0\0\3\3\0\0\0\0\2\4"),
    TEXT("client", "\0\0\0\0\0\0\0\0\0\0\0\0\3\0\0\0\0\0\0\0\0\0\5\0\0\0\0\0"),
    TEXT("client", "\1\0\0\0\2\100\0\0\3\0\0\100\0\0\100\4\0\0\0\0\0\5\0\2\120\0\0"),
    TEXT("client", "\2\1\0\0\2\100\0\0\3\0\0\200\0\0\200\4\0\0\0\0\0\5\0\2\220\0\0"),
    TEXT("client", "\0\0\0\0\2\241\242\0\1\0\0\0\243\244\2\0\0\0\0\0\0\6\0\0\0\0"),
    TEXT("acl", "\377\1\2\0\0\0\1\0\7\0\0\0\0\0\2\0\6\0\5\0\0\0\4\0\5\0\0\0\0\0"
                "\20\0\7\0\0\0\0\0\40\0\4\0\0\0\0\0"),
    TEXT("command_line", "\0-id\0a\0--s3=h:1\0--public\0p/\0-t=9\0--store\0redis://u@h:1/0"),
    TEXT("command_line", "\0-id\0a\0--store\0redis+unix://u@/run/s?db=1"),
    TEXT("command_line", "\0--salvage\0d\0--id=a\0--cache-size=1G\0--upgrade"),
    TEXT("undo_time", "2027-01-09T17:02:11.123456Z"),
    TEXT("undo_time", "2027-01-09 17:02"),
    TEXT("undo_time", "90m"),
    TEXT("command_line", "\1--json\0watch\0-0\0--settle=1\0p/"),
    TEXT("command_line", "\1--config\0c\0token\0create\0t\0--role\0admin"),
    TEXT("visit", ".//d/../x.c\0# types\ntext/x-c\tc h\n"),
    TEXT("usage", "1.5 GiB"),
    TEXT("usage", "\1\7\0\0\0\0\0\0\0\1\0\0\0\2\0a/\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"
                  "\11\0\0\0\0\0\0\0\11\0\0\0\0\0\0\0"),
    TEXT("listing", "\0\0\30\30\30\30\30\30\30\30\0"),
    TEXT("listing", "\1\0\30\31\0\12\24\7\30\30\1\100\0\0\0\0\0"),
    TEXT("listing", "\2\1\30\30\30\31\31\0\12\24\7\11\1\3\200\200\200\200\5\0\0\2\0\0\3\4"),
};

static void make_layouts(void)
{
    struct layout *first = test_layout((const char *[]){"a", "b"}, 2, 2, RING_FNV1A, 2);

    for (unsigned phase = LAYOUT_STABLE; phase <= LAYOUT_CLEANUP; phase++) {
        struct membership *m;
        struct buf bytes = {0};

        CLAIM(membership_new(first, &m) == 0);
        test_change_node(m, (struct node_change){NODE_ADD, "c", "[::1]:1", "x", 2}, LAYOUT_STABLE);
        test_change_node(m, (struct node_change){NODE_REMOVE, .id = "a"}, phase);
        layout_encode(&bytes, membership_layout(m));
        save("layout", phase, buf_span(&bytes));
        buf_fini(&bytes);
        membership_free(m);
    }
    layout_free(first);
}

static void make_journals(void)
{
    struct record file = {.version = {1, 1, 0}, .mode = S_IFREG, .rdev = 7, .generation = 1};
    struct record gone = {.flags = RECORD_TOMBSTONE};
    struct record alias = record_as_alias(&file, &(struct alias){7, 8, 9, span_str("t/b")});
    struct extent zeros = {.offset = 1, .length = 2};
    struct mutation mutations[] = {
        {span_str("t/a"), .before = &file, .after = &gone},
        {span_str("t/b"), .before = &gone, .after = &file, .patch = {0, 9, &zeros, 1}},
        {span_str("t/c"), .before = &gone, .after = &alias},
        {span_str("t/d/"), .before = &file, .after = &file},
    };

    for (unsigned n = 1; n <= 4; n++) {
        struct journal_batch batch = {span_str("t/"), .id = 1, .mutations = mutations, .n = n};
        struct journal_value value;
        struct redo_set set;
        struct value bytes;

        CLAIM(redo_set_of_batch(&batch, &set) == 0 && journal_encode(&set, &value) == 0);
        CLAIM(pinned_bytes(value.table, &bytes));
        save("journal", n, value_span(bytes));
        journal_value_fini(&value);
        redo_set_fini(&set);
    }
}

int main(int argc, char **argv)
{
    if (argc != 2) {
        fprintf(stderr, "usage: make_seeds DIR\n");
        return 2;
    }
    dir = argv[1];
    CLAIM(mkdir(dir, 0777) == 0 || errno == EEXIST);
    make_records();
    make_messages();
    make_entries();
    make_layouts();
    make_journals();
    for (unsigned i = 0; i < sizeof texts / sizeof texts[0]; i++)
        save(texts[i].target, 50 + i, span_of(texts[i].bytes, texts[i].len));
    return 0;
}
