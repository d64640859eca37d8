/*
 * fuzz_archive.c - what kvctl reads from an archive.
 *
 * Input: what (0 a member's record, 1 a ustar header, 2 a key to back up), then bytes.
 */
#include "tests/fuzz/fuzz.h"

#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/base/base64.h"
#include "common/base/hash.h"
#include "common/proto/keypath.h"
#include "ctl/archive/reader.h"
#include "ctl/archive/writer.h"

enum { USTAR_SUM = 148, USTAR_TYPE = 156, USTAR_LINK = 157, USTAR_MAGIC = 257 };

static void decode_record(struct span fields)
{
    struct buf bytes = {0}, text = {0}, again = {0};
    struct tar_member m;

    (void)member_decode(fields, &bytes, &m);
    buf_clear(&bytes);
    buf_add_span(&bytes, fields);
    buf_u64(&bytes, hash_xxh3(fields));
    base64_encode(&text, buf_span(&bytes));
    if (member_decode(buf_span(&text), &bytes, &m) == 0)
        CLAIM(member_encode(&again, &m) == 0 && span_eq(buf_span(&again), buf_span(&text)));
    buf_fini(&bytes);
    buf_fini(&text);
    buf_fini(&again);
}

/* Returns the number of members, or an error. Each must be `want`, unless that is NULL. */
static int read_archive(FILE *file, const struct writer_key *want)
{
    struct reader *reader = NULL;
    struct err err = {0};
    struct tar_member m;
    int rc, n = 0;

    CLAIM(fflush(file) == 0 && lseek(fileno(file), 0, SEEK_SET) == 0);
    rc = reader_new(fileno(file), &err, &reader);
    for (; rc == 0 && (rc = reader_next(reader, &m)) == 1; n++) {
        struct buf value = {0};
        struct span bytes;
        uint64_t offset;

        CLAIM(key_check(m.key) == 0 && (m.copy_of.len == 0 || key_check(m.copy_of) == 0));
        while ((rc = reader_data(reader, &offset, &bytes)) == 1)
            buf_add_span(&value, bytes);
        if (rc == 0 && want != NULL)
            CLAIM(span_eq(m.key, want->key) && m.rec.mode == want->rec->mode &&
                  m.rec.mtime_ns == want->rec->mtime_ns && span_eq(buf_span(&value), want->head));
        buf_fini(&value);
    }
    reader_free(reader);
    CLAIM(rc == 0 || err.msg[0] != '\0');
    return rc < 0 ? rc : n;
}

static void read_ustar(FILE *file, struct input *in)
{
    uint8_t blocks[3 * TAR_BLOCK_LEN] = {[USTAR_MAGIC] = 'u', 's', 't', 'a', 'r', 0, '0', '0'};
    unsigned sum = 0, link_len = input_pick(in, 101);

    blocks[USTAR_TYPE] = '0' + input_pick(in, 8);
    for (unsigned i = 0; i < link_len; i++)
        blocks[USTAR_LINK + i] = input_u8(in);
    for (unsigned i = 0; i < USTAR_SUM; i++)
        blocks[i] = input_u8(in);
    memset(blocks + USTAR_SUM, ' ', 8);
    for (unsigned i = 0; i < TAR_BLOCK_LEN; i++)
        sum += blocks[i];
    snprintf((char *)blocks + USTAR_SUM, 8, "%06o", sum);
    fwrite(blocks, sizeof(blocks), 1, file);
    CLAIM(read_archive(file, NULL) <= 1);
}

static void round_trip(FILE *file, struct input *in)
{
    struct record rec = {.mode = (uint32_t)input_u16(in)};
    struct extent all = {0};
    struct writer_key k = {.rec = &rec, .data = &all, .n_data = 1, .shadowed = input_pick(in, 2)};
    off_t cut = (off_t)input_u16(in);
    struct writer *writer = NULL;

    rec.mtime_ns = (int64_t)input_u64(in);
    k.head = input_bytes(in, input_u8(in));
    k.key = input_rest(in);
    all.length = rec.size = k.head.len;
    if (key_check(k.key) < 0)
        return;
    CLAIM(writer_new(file, NULL, &writer) == 0 && writer_begin_key(writer, &k) == 0);
    CLAIM(writer_data(writer, 0, k.head) == 0 && writer_end_key(writer) == 0);
    CLAIM(writer_finish(writer) == 0);
    writer_free(writer);
    cut %= ftello(file);
    CLAIM(read_archive(file, &k) == 1);
    CLAIM(ftruncate(fileno(file), cut) == 0 && read_archive(file, &k) < 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    unsigned what = input_pick(&in, 3);
    FILE *file = fdopen(memfd_create("archive", 0), "w+");

    CLAIM(file != NULL);
    if (what == 0)
        decode_record(input_rest(&in));
    else if (what == 1)
        read_ustar(file, &in);
    else
        round_trip(file, &in);
    fclose(file);
    return 0;
}
