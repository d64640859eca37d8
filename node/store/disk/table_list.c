/*
 * table_list.c - has RocksDB describe each table alone, and joins the descriptions.
 *
 * A MANIFEST is a log (log_format.h) of edits. An edit is a series of fields, each a tag and then
 * numbers or strings. Tags and numbers are varints, and a string begins with its length.
 */
#include "node/store/disk/table_list.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/minmax.h"
#include "common/proto/crc.h"
#include "node/store/data_dir.h"
#include "node/store/disk/wal/log_format.h"
#include "node/store/disk/rocks.h"

#define MANIFEST_NAME "MANIFEST-000001"
#define OPTIONS_END 1u /* ends the optional fields of TAG_TABLE_WITH_OPTIONS */

enum tag {
    TAG_COMPARATOR = 1,
    TAG_LOG = 2,
    TAG_NEXT_FILE = 3,
    TAG_LAST_SEQUENCE = 4,
    TAG_TABLE = 100,
    TAG_TABLE_WITH_OPTIONS = 103,
    TAG_FAMILY = 200,
    TAG_ADD_FAMILY = 201,
    TAG_IGNORABLE = 1 << 13, /* a flag; a string follows */
};

struct table {
    uint64_t number, size, family, last_sequence;
    size_t keys_at, keys_len; /* in table_list.keys: its lowest and highest key, as two strings */
};

/* --- reading one table's description ---------------------------------------------------------- */

static uint64_t take_number(struct cursor *c)
{
    uint64_t n = 0;
    uint8_t byte = 0x80;

    for (unsigned shift = 0; shift < 64 && byte >= 0x80; shift += 7) {
        byte = cursor_u8(c);
        n |= (uint64_t)(byte & 0x7f) << shift;
    }
    return n;
}

static struct span take_string(struct cursor *c)
{
    return cursor_bytes(c, take_number(c));
}

static void add_number(struct buf *out, uint64_t n)
{
    for (; n >= 0x80; n >>= 7)
        buf_u8(out, (uint8_t)(n | 0x80));
    buf_u8(out, (uint8_t)n);
}

static void add_string(struct buf *out, struct span s)
{
    add_number(out, s.len);
    buf_add_span(out, s);
}

static void take_table(struct cursor *c, struct buf *keys, struct table *t)
{
    (void)take_number(c); /* the level */
    t->number = take_number(c);
    t->size = take_number(c);
    t->keys_at = keys->len;
    add_string(keys, take_string(c));
    add_string(keys, take_string(c));
    t->keys_len = keys->len - t->keys_at;
    (void)take_number(c); /* the first sequence number */
    t->last_sequence = take_number(c);
    while (c->err == 0 && take_number(c) != OPTIONS_END)
        (void)take_string(c);
}

/* Adds the edit's table, if it has one. 0 or -EPROTO. */
static int read_edit(struct table_list *l, struct span edit)
{
    struct cursor c = cursor_of(edit);
    struct table t = {0};

    while (c.err == 0 && cursor_left(&c) > 0) {
        uint64_t tag = take_number(&c);

        if (tag == TAG_TABLE_WITH_OPTIONS)
            take_table(&c, &l->keys, &t);
        else if (tag == TAG_FAMILY)
            t.family = take_number(&c);
        else if (tag == TAG_COMPARATOR || tag == TAG_ADD_FAMILY || (tag & TAG_IGNORABLE) != 0)
            (void)take_string(&c);
        else
            (void)take_number(&c);
    }
    if (c.err < 0 || t.family >= ROCKS_N_FAMILIES)
        return -EPROTO;
    if (t.size > 0)
        buf_add(&l->tables, &t, sizeof(t));
    return 0;
}

/* The MANIFEST of one table is shorter than a block, so no edit is split. */
static int read_manifest(struct table_list *l, const char *db, uint64_t number)
{
    struct buf bytes = {0};
    char name[NAME_MAX];
    int err;

    (void)snprintf(name, sizeof(name), "MANIFEST-%06" PRIu64, number);
    err = data_dir_load(db, name, &bytes);
    for (struct cursor c = cursor_of(buf_span(&bytes)); err == 0 && cursor_left(&c) > 0;) {
        uint16_t len;

        (void)cursor_u32(&c); /* the checksum */
        len = cursor_u16(&c);
        err = cursor_u8(&c) == TYPE_FULL ? read_edit(l, cursor_bytes(&c, len)) : -EPROTO;
    }
    buf_fini(&bytes);
    return err == 0 && (l->tables.err < 0 || l->keys.err < 0) ? -ENOMEM : err;
}

int table_list_add(struct table_list *l, const char *path, const char *scratch, struct err *err)
{
    const char *name = strrchr(path, '/') + 1;
    char db[PATH_MAX], link[PATH_MAX + NAME_MAX + 1];
    struct manifest_prefix manifest;
    size_t len_before = l->tables.len;
    int ret;

    (void)snprintf(db, sizeof(db), "%s/only-%s", scratch, name);
    (void)snprintf(link, sizeof(link), "%s/%s", db, name);
    if (mkdir(db, 0700) < 0 || symlink(path, link) < 0)
        return err_set(err, -errno, "%s: %s", link, strerror(errno));
    ret = rocks_repair(db, err);
    if (ret == 0)
        ret = manifest_fingerprint(db, 0, &manifest, err);
    if (ret < 0)
        return ret;
    ret = read_manifest(l, db, manifest.number);
    if (ret < 0)
        return err_set(err, ret, "%s: cannot read its MANIFEST: %s", db, strerror(-ret));
    return l->tables.len > len_before ? 0 : err_set(err, -EBADMSG, "%s is corrupt", path);
}

/* --- writing the MANIFEST --------------------------------------------------------------------- */

static void add_field(struct buf *edit, enum tag tag, uint64_t n)
{
    add_number(edit, tag);
    add_number(edit, n);
}

static void add_fragment(struct buf *log, uint8_t type, struct span bytes)
{
    buf_u32(log, crc_masked(crc_add(CRC_32C, crc_add(CRC_32C, 0, span_of(&type, 1)), bytes)));
    buf_u16(log, (uint16_t)bytes.len);
    buf_u8(log, type);
    buf_add_span(log, bytes);
}

/* Appends the edit, which is shorter than a block, to the log, and releases it. */
static void end_edit(struct buf *log, struct buf *edit)
{
    size_t room;

    if (edit->err < 0)
        log->err = edit->err;
    while (log->err == 0 && BLOCK_LEN - log->len % BLOCK_LEN < HEADER_LEN)
        buf_u8(log, 0);
    room = BLOCK_LEN - log->len % BLOCK_LEN - HEADER_LEN;
    if (edit->len <= room) {
        add_fragment(log, TYPE_FULL, buf_span(edit));
    } else {
        add_fragment(log, TYPE_FIRST, span_of(edit->data, room));
        add_fragment(log, TYPE_LAST, span_of(edit->data + room, edit->len - room));
    }
    buf_fini(edit);
}

static void add_family(struct buf *log, enum rocks_family family)
{
    struct buf edit = {0};

    add_field(&edit, TAG_FAMILY, family);
    add_number(&edit, TAG_ADD_FAMILY);
    add_string(&edit, span_str(rocks_family_names[family]));
    end_edit(log, &edit);
}

/*
 * Level 0 is the only one whose keys may overlap, and there the tables' sequence numbers must not
 * interleave. They only decide which table a lookup tries first, so they are made up from `rank`.
 */
static void add_table(struct buf *log, const struct table_list *l, const struct table *t,
                      uint64_t rank)
{
    struct buf edit = {0};

    add_field(&edit, TAG_FAMILY, t->family);
    add_field(&edit, TAG_TABLE, 0);
    add_number(&edit, t->number);
    add_number(&edit, t->size);
    buf_add(&edit, l->keys.data + t->keys_at, t->keys_len);
    add_number(&edit, 2 * rank + 1);
    add_number(&edit, 2 * rank + 2);
    end_edit(log, &edit);
}

static int by_age(const void *a, const void *b)
{
    return u64_cmp(&((const struct table *)a)->last_sequence,
                   &((const struct table *)b)->last_sequence);
}

int table_list_save(struct table_list *l, int dir_fd, struct err *err)
{
    struct table *tables = (struct table *)(void *)l->tables.data;
    size_t n = l->tables.len / sizeof(*tables);
    uint64_t last_sequence = 2 * n, last_file = 1;
    struct buf log = {0}, edit = {0};
    int ret;

    if (n > 0)
        qsort(tables, n, sizeof(*tables), by_age);
    for (unsigned family = ROCKS_STATE + 1; family < ROCKS_N_FAMILIES; family++)
        add_family(&log, (enum rocks_family)family); /* the first always exists */
    for (size_t i = 0; i < n; i++) {
        add_table(&log, l, &tables[i], i);
        last_sequence = max_u64(last_sequence, tables[i].last_sequence);
        last_file = max_u64(last_file, tables[i].number);
    }
    add_field(&edit, TAG_LOG, 0);
    add_field(&edit, TAG_NEXT_FILE, last_file + 1);
    add_field(&edit, TAG_LAST_SEQUENCE, last_sequence);
    end_edit(&log, &edit);
    ret = log.err < 0 ? log.err : data_dir_save(dir_fd, MANIFEST_NAME, buf_span(&log));
    if (ret == 0)
        ret = data_dir_write(dir_fd, "CURRENT", MANIFEST_NAME "\n");
    buf_fini(&log);
    return ret < 0 ? err_set(err, ret, "cannot write a MANIFEST: %s", strerror(-ret)) : 0;
}

void table_list_fini(struct table_list *l)
{
    buf_fini(&l->tables);
    buf_fini(&l->keys);
}
