/*
 * fuzz_archive.c - what kvctl reads from an archive.
 *
 * Input: what (0 a member's record, 1 a ustar header, 2 a key to back up, 3 an ACL, 4 damage to a
 * backup, 5 a dumpdir), then bytes.
 */
#include "tests/fuzz/fuzz.h"

#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/base/base64.h"
#include "common/base/hash.h"
#include "common/proto/attrs/acl.h"
#include "common/proto/attrs/overwrite.h"
#include "common/proto/keypath.h"
#include "ctl/archive/dumpdir.h"
#include "ctl/archive/label.h"
#include "ctl/archive/reader.h"
#include "ctl/archive/writer.h"
#include "ctl/backup/settings.h"

static void decode_record(struct span fields)
{
    struct buf bytes = {0}, text = {0}, again = {0};
    struct settings settings = {0};
    struct tar_member m;

    (void)member_decode(fields, &bytes, &m);
    buf_clear(&bytes);
    buf_add_span(&bytes, fields);
    buf_u64(&bytes, hash_xxh3(fields));
    base64_encode(&text, buf_span(&bytes));
    if (member_decode(buf_span(&text), &bytes, &m) == 0)
        CLAIM(member_encode(&again, &m) == 0 && span_eq(buf_span(&again), buf_span(&text)));
    buf_clear(&text);
    base64_encode(&text, fields);
    if (digests_decode(buf_span(&text), &bytes) == 0)
        CLAIM(span_eq(buf_span(&bytes), fields) && xattr_find(fields, INTEGRITY_ATTR, NULL));
    buf_clear(&again);
    if (settings_decode(buf_span(&text), &settings) == 0) {
        CLAIM(settings_encode(&again, &settings) == 0);
        CLAIM(again.len == 0 || settings_decode(buf_span(&again), &settings) == 0);
    }
    settings_fini(&settings);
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

        CLAIM(!xattr_find(m.rec.attrs, ACL_ACCESS_ATTR, &bytes) || acl_is_valid(bytes));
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

static void write_header(FILE *file, uint8_t block[TAR_BLOCK_LEN])
{
    static const uint8_t magic_and_version[] = {'u', 's', 't', 'a', 'r', 0, '0', '0'};

    memcpy(block + USTAR_MAGIC, magic_and_version, sizeof(magic_and_version));
    ustar_set_checksum(block);
    fwrite(block, TAR_BLOCK_LEN, 1, file);
}

static void end_and_read(FILE *file)
{
    static const uint8_t end[2 * TAR_BLOCK_LEN];

    fwrite(end, sizeof(end), 1, file);
    CLAIM(read_archive(file, NULL) <= 1);
}

static void read_ustar(FILE *file, struct input *in)
{
    uint8_t block[TAR_BLOCK_LEN] = {0};
    unsigned link_len = input_pick(in, 101);

    block[USTAR_TYPE] = '0' + input_pick(in, 8);
    for (unsigned i = 0; i < link_len; i++)
        block[USTAR_LINK + i] = input_u8(in);
    for (unsigned i = 0; i < USTAR_SUM; i++)
        block[i] = input_u8(in);
    write_header(file, block);
    end_and_read(file);
}

/* One pax record of a whole block, with the text that `tar --acls` writes, and an empty file. */
static void read_acl(FILE *file, struct input *in)
{
    static const char *const tags[] = {"user", "group", "mask", "other"};
    static const char *const names[] = {"", "", "root", "0", "7", "4294967295", "no-such-name"};
    uint8_t pax[TAR_BLOCK_LEN] = {'x', [USTAR_TYPE] = 'x'};
    uint8_t member[TAR_BLOCK_LEN] = {'f', [USTAR_TYPE] = '0'};
    struct buf text = {0};

    buf_addf(&text, "%u SCHILY.acl.%s=", TAR_BLOCK_LEN, input_pick(in, 2) ? "access" : "default");
    for (unsigned n = input_pick(in, 12); n > 0; n--) {
        buf_addf(&text, "%s:", tags[input_pick(in, 4)]);
        buf_addf(&text, "%s:", names[input_pick(in, 7)]);
        buf_addf(&text, "%s,", input_pick(in, 2) ? "r-x" : "-w-");
    }
    text.len -= text.data[text.len - 1] == ',';
    buf_addf(&text, "%*s\n", (int)(TAR_BLOCK_LEN - 1 - text.len), "");
    snprintf((char *)pax + USTAR_SIZE, 12, "%011o", TAR_BLOCK_LEN);
    write_header(file, pax);
    fwrite(text.data, text.len, 1, file);
    write_header(file, member);
    end_and_read(file);
    buf_fini(&text);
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
    CLAIM(writer_new(file, span_str(""), NULL, &writer) == 0 && writer_begin_key(writer, &k) == 0);
    CLAIM(writer_data(writer, 0, k.head) == 0 && writer_end_key(writer) == 0);
    CLAIM(writer_finish(writer) == 0);
    writer_free(writer);
    cut %= ftello(file);
    CLAIM(read_archive(file, &k) == 1);
    CLAIM(ftruncate(fileno(file), cut) == 0 && read_archive(file, &k) < 0);
}

/* Each value is its key. */
static void write_backup(FILE *file, struct input *in)
{
    static const char *const keys[] = {"a", "d/", "d/e/f", "z"};
    bool has_gap = input_pick(in, 2);
    struct writer *writer = NULL;

    CLAIM(writer_new(file, span_str(""), NULL, &writer) == 0);
    for (size_t i = 0; i < sizeof(keys) / sizeof(*keys); i++) {
        struct span key = span_str(keys[i]);
        struct writer_key k = {key, &(struct record){.size = key.len},
                               .data = &(struct extent){.length = key.len}, .n_data = 1};

        if (has_gap || input_pick(in, 2))
            k.head = key;
        CLAIM(writer_begin_key(writer, &k) == 0 && writer_data(writer, 0, key) == 0);
        CLAIM(writer_end_key(writer) == 0);
    }
    if (has_gap)
        writer_note_gap(writer, span_str("gap"));
    CLAIM(writer_finish(writer) == 0);
    writer_free(writer);
}

/* Changes a byte, clears the block, or gives it a label that is intact but wrong. */
static void damage_block(uint8_t block[TAR_BLOCK_LEN], struct input *in)
{
    unsigned how = input_pick(in, 3), at = input_u16(in) % TAR_BLOCK_LEN;
    struct label label;

    if (how == 0) {
        memset(block, 0, TAR_BLOCK_LEN);
    } else if (how == 1 && label_decode(block, &label)) {
        uint64_t *fields[] = {&label.offset, &label.index, &label.header_len, &label.data_len,
                              &label.parents};

        *fields[at % 5] = input_pick(in, 2) ? input_u64(in) : input_u16(in);
        label.kind = LABEL_WITH_SUM + input_pick(in, 3);
        label_encode(block, &label);
    } else {
        block[at] = input_u8(in);
    }
}

static void read_damaged(FILE *file, struct input *in)
{
    struct reader *reader = NULL;
    struct tar_member m;
    struct span bytes;
    int rc;

    write_backup(file, in);
    for (unsigned n = input_pick(in, 4); n > 0; n--) {
        off_t at = (off_t)input_u8(in) * TAR_BLOCK_LEN % ftello(file);
        uint8_t block[TAR_BLOCK_LEN];

        CLAIM(pread(fileno(file), block, sizeof(block), at) == sizeof(block));
        damage_block(block, in);
        CLAIM(pwrite(fileno(file), block, sizeof(block), at) == sizeof(block));
    }
    CLAIM(lseek(fileno(file), 0, SEEK_SET) == 0);
    if (reader_new(fileno(file), NULL, &reader) < 0)
        return;
    while ((rc = reader_next(reader, &m)) == 1 || rc == READER_DAMAGED) {
        struct buf value = {0};
        uint64_t offset;

        while (rc == 1 && (rc = reader_data(reader, &offset, &bytes)) == 1)
            buf_add_span(&value, bytes);
        if (rc == 0 && reader_checks_members(reader))
            CLAIM(m.is_substitute || span_eq(buf_span(&value), m.key));
        buf_fini(&value);
    }
    (void)reader_gaps(reader, &bytes);
    reader_free(reader);
}

static enum dumpdir_place find_dumpdir_in(struct span records, struct buf *headers,
                                          struct span *list)
{
    uint8_t pax[TAR_BLOCK_LEN] = {[USTAR_TYPE] = 'x'};
    uint8_t member[TAR_BLOCK_LEN] = {[USTAR_TYPE] = '5'};

    snprintf((char *)pax + USTAR_SIZE, 12, "%011o", (unsigned)records.len);
    buf_clear(headers);
    buf_add(headers, pax, sizeof(pax));
    buf_add_span(headers, records);
    buf_addf(headers, "%*s", (int)ustar_padding(records.len), "");
    buf_add(headers, member, sizeof(member));
    return dumpdir_find(buf_span(headers), list);
}

/* The input is a member's headers, the records in one, and the list in one of those. */
static void read_dumpdir(struct span any)
{
    struct buf record = {0}, headers = {0};
    struct dumpdir_entry e;
    struct span list;

    (void)dumpdir_find(any, &list);
    CLAIM(find_dumpdir_in(any, &headers, &list) != DUMPDIR_IN_DATA);
    buf_addf(&record, "%08zu GNU.dumpdir=", any.len + strlen("12345678 GNU.dumpdir=\n"));
    buf_add_span(&record, any);
    buf_u8(&record, '\n');
    CLAIM(find_dumpdir_in(buf_span(&record), &headers, &list) == DUMPDIR_IN_HEADER);
    CLAIM(span_eq(list, any));
    while (dumpdir_next(&list, &e) == 1)
        CLAIM(e.name.data[-1] == e.kind && strlen((const char *)e.name.data) == e.name.len);
    buf_fini(&record);
    buf_fini(&headers);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    unsigned what = input_pick(&in, 6);
    FILE *file = fdopen(memfd_create("archive", 0), "w+");

    CLAIM(file != NULL);
    if (what == 0)
        decode_record(input_rest(&in));
    else if (what == 1)
        read_ustar(file, &in);
    else if (what == 2)
        round_trip(file, &in);
    else if (what == 3)
        read_acl(file, &in);
    else if (what == 4)
        read_damaged(file, &in);
    else
        read_dumpdir(input_rest(&in));
    fclose(file);
    return 0;
}
