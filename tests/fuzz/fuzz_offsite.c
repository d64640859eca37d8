/* fuzz_offsite.c - what off-site backups read: the cluster's table, restic's list, a manifest. */
#include <string.h>

#include "common/proto/snapshot/backup_table.h"
#include "ctl/offsite/history.h"
#include "ctl/offsite/manifest.h"
#include "tests/fuzz/fuzz.h"

static void check_table(struct span bytes)
{
    struct backup_table table;
    struct buf again = {0};

    if (bytes.len > 0 && backup_table_decode(bytes, &table) == 0) {
        backup_table_encode(&again, &table);
        CLAIM(span_eq(buf_span(&again), bytes));
    }
    buf_fini(&again);
}

static void check_history(struct span json)
{
    struct history h = {0};

    if (history_parse(&h, json) == 0) {
        for (size_t i = 0; i < h.n; i++) {
            CLAIM(strspn(h.backups[i].id, "0123456789abcdefABCDEF") == BACKUP_ID_LEN);
            CLAIM(i == 0 || h.backups[i - 1].taken_us <= h.backups[i].taken_us);
        }
    }
    history_fini(&h);
}

static void check_line(struct span line)
{
    struct manifest_entry e = {0}, again = {0};
    struct buf text = {0};

    if (manifest_decode(line, &e) == 0) {
        CLAIM(manifest_encode(&text, &e) == 0 && manifest_decode(buf_span(&text), &again) == 0);
        CLAIM(span_eq(e.member.key, again.member.key) && e.link == again.link);
        CLAIM(span_eq(e.member.digests, again.member.digests));
        CLAIM(manifest_value_path(&text, &e) == 0 && strstr((char *)text.data, "/../") == NULL);
        CLAIM(manifest_check_digests(&e, (struct span){0}) == 0);
    }
    manifest_entry_fini(&e);
    manifest_entry_fini(&again);
    buf_fini(&text);
}

/* Each byte of the input decides whether one key is in the manifest, and how long that is. */
static void check_seek(struct input in)
{
    uint8_t wanted = input_u8(&in) | 1, expected = 0, key[256];
    struct manifest_entry e = {0};
    struct buf text = {0};
    FILE *file;

    for (unsigned first = 1; first <= UINT8_MAX && in.len > 0; first++) {
        struct manifest_entry next = {.member.key = span_of(key, input_u8(&in) / 4),
                                      .place = VALUE_IN_LINE};

        memset(key, (int)first, sizeof(key));
        if (next.member.key.len == 0)
            continue;
        CLAIM(manifest_encode(&text, &next) == 0);
        if (expected == 0 && first >= wanted)
            expected = (uint8_t)first;
    }
    if (text.len > 0 && (file = fmemopen(text.data, text.len, "r")) != NULL) {
        CLAIM(manifest_seek(file, span_of(&wanted, 1)) == 0);
        CLAIM(manifest_next(file, &e) == (expected != 0));
        CLAIM(expected == 0 || e.member.key.data[0] == expected);
        CLAIM(fclose(file) == 0);
    }
    manifest_entry_fini(&e);
    buf_fini(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    check_table(span_of(data, size));
    check_history(span_of(data, size));
    check_line(span_of(data, size));
    check_seek((struct input){data, size});
    return 0;
}
