/* fuzz_offsite.c - what off-site backups read: records, units, restic's lists, a backup's own. */
#include <string.h>
#include <sys/mman.h>

#include "common/base/text.h"
#include "common/proto/snapshot/backup_table.h"
#include "ctl/base/restore_record.h"
#include "ctl/offsite/restore/blob_reports.h"
#include "ctl/offsite/restore/file_list.h"
#include "ctl/offsite/exclusions.h"
#include "ctl/offsite/history.h"
#include "ctl/offsite/pattern.h"
#include "ctl/offsite/job/policy.h"
#include "ctl/offsite/job/unit_text.h"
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

static void check_records(struct span bytes)
{
    struct policy policy, again;
    struct restore_record restore;
    struct buf text = {0};

    if (restore_record_decode(bytes, &restore) == 0) {
        restore_record_encode(&text, &restore);
        CLAIM(span_has_prefix(bytes, buf_span(&text)));
    }
    buf_clear(&text);
    if (policy_decode(bytes, &policy) == 0) {
        (void)retention_parse(bytes, &again.keep, NULL);
        policy_encode(&text, &policy);
        CLAIM(policy_decode(buf_span(&text), &again) == 0 && again.keep.kind == policy.keep.kind);
        CLAIM(memcmp(again.keep.counts, policy.keep.counts, sizeof(again.keep.counts)) == 0);
        CLAIM(span_eq(policy_patterns(&again), policy_patterns(&policy)));
    }
    buf_fini(&text);
}

static void check_unit(struct span any)
{
    struct span word =
        span_of(any.data, any.len > 0 ? strnlen((const char *)any.data, any.len) : 0);
    struct buf text = {0}, back = {0};

    unit_split_words(&back, unit_setting(any, "A"));
    unit_split_variables(&back, any);
    CLAIM(back.len == 0 || back.data[back.len - 1] == 0);
    buf_clear(&back);
    unit_add_escaped(&text, word);
    unit_split_words(&back, buf_span(&text));
    CLAIM(back.len == word.len + (word.len > 0) && span_has_prefix(buf_span(&back), word));
    buf_clear(&text);
    buf_clear(&back);
    unit_add_variable(&text, span_str("A"), word);
    unit_split_variables(&back, buf_span(&text));
    CLAIM(back.len == word.len + 3 && span_eq(span_of(back.data + 2, word.len), word));
    buf_fini(&text);
    buf_fini(&back);
}

/* The input is a line, and also the time in one. */
static void check_file_list(struct span any)
{
    struct file_list list = {0};
    struct buf line = {0};
    struct saved_stat st;
    bool is_listed;

    buf_addf(&line,
             "{\"type\":\"file\",\"path\":\"/a\",\"size\":7,\"ctime\":\"%s\",\"atime\":\"%s\",",
             "1970-01-01T01:00:01.5+01:00", "1970-01-01T00:00:00Z");
    buf_add_str(&line, "\"mtime\":\"");
    buf_add_span(&line, any);
    buf_add_str(&line, "\"}");
    is_listed = any.len > 0 && memchr(any.data, '"', any.len) == NULL &&
                file_list_add(&list, buf_span(&line)) == 0;
    file_list_sort(&list);
    CLAIM(file_list_take(&list, span_str("/a"), &st) == is_listed);
    CLAIM(!is_listed || (st.size == 7 && st.ctime_ns == 1500000000));
    CLAIM(file_list_take(&list, span_str("/a"), &st) == 0);
    (void)file_list_add(&list, any);
    (void)file_list_take(&list, any, &st);
    file_list_fini(&list);
    buf_fini(&line);
}

static void check_history(struct span json)
{
    struct history h = {0};

    if (history_add(&h, json) == 0) {
        for (size_t i = 0; i < h.n; i++) {
            CLAIM(strspn(h.backups[i].id, "0123456789abcdefABCDEF") == BACKUP_ID_LEN);
            CLAIM(i == 0 || h.backups[i - 1].taken_us <= h.backups[i].taken_us);
        }
    }
    history_fini(&h);
}

/* The input is a record of exclusions, and also a pattern and a key, on two lines. */
static void check_exclusions(struct span any)
{
    struct span key = any, pattern = text_until(&key, '\n');
    struct exclusions x = {0}, again = {0};
    struct buf text = {0};

    (void)exclusions_decode(any, &x);
    if (pattern_check(pattern, NULL) == 0) {
        size_t len = pattern_match(pattern, key);

        CLAIM(len == SIZE_MAX || len == key.len || key.data[len] == '/');
        CLAIM(exclusions_add_pattern(&x, pattern) == 0);
    }
    exclusions_encode(&text, &x);
    CLAIM(exclusions_decode(buf_span(&text), &again) == 0);
    CLAIM(exclusions_have(&x, key) == exclusions_have(&again, key));
    buf_clear(&text);
    exclusions_add_options(&text, &x, span_str("/top"));
    CLAIM((text.len > 0 && text.data[text.len - 1] == 0) == exclusions_exist(&x));
    exclusions_fini(&x);
    exclusions_fini(&again);
    buf_fini(&text);
}

#define SOME_ID "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

static int check_indexed_blob(void *ctx, const struct indexed_blob *blob)
{
    (void)ctx;
    CLAIM(blob->id.len == RESTIC_ID_LEN && blob->pack.len == RESTIC_ID_LEN);
    return 0;
}

static struct span surround(struct buf *out, const char *before, struct span any, const char *after)
{
    buf_clear(out);
    buf_add_str(out, before);
    buf_add_span(out, any);
    buf_add_str(out, after);
    return buf_span(out);
}

/* The input is a report, and also a part of one. */
static void check_blob_reports(struct span any)
{
    struct span text = any, name, id;
    struct buf report = {0};
    uint64_t len;

    (void)report_of_unknown_blob(any, &name, &id);
    (void)report_of_pack_len(any, &id, &len);
    (void)report_of_index(any, check_indexed_blob, NULL);
    while (report_of_found_blob(&text, SOME_ID, &name))
        continue;
    text = surround(&report, "  file \"", any, "\" blob " SOME_ID " not found in index");
    CLAIM(report_of_unknown_blob(text, &name, &id) && span_eq(name, any));
    CLAIM(span_eq(id, span_str(SOME_ID)));
    text = surround(&report, "pack " SOME_ID ": unexpected file size: got 7,", any, "");
    CLAIM(report_of_pack_len(text, &id, &len) && len == 7);
    text = surround(&report, "{\"packs\":[{\"id\":\"" SOME_ID "\",\"blobs\":[{\"type\":\"data\",",
                    any, "}]}]}");
    (void)report_of_index(text, check_indexed_blob, NULL);
    text = surround(&report, "Found blob " SOME_ID "\n ... in file ", any,
                    "\n     (tree " SOME_ID ")\n ... in snapshot 01234567 (date)\n");
    if (!restic_says(any, "01234567"))
        CLAIM(report_of_found_blob(&text, SOME_ID, &name) && span_eq(name, any));
    buf_fini(&report);
}

static FILE *file_of(struct span bytes)
{
    FILE *file = fdopen(memfd_create("list", 0), "w+");

    CLAIM(file != NULL && (bytes.len == 0 || fwrite(bytes.data, bytes.len, 1, file) == 1));
    CLAIM(fflush(file) == 0);
    return file;
}

/* The input is a manifest, and its bytes choose the lines. The last may have no size. */
static void check_sizes(struct span any)
{
    struct buf entries = {0};
    struct sizes sizes;
    uint64_t size;

    for (uint64_t line = 0; line < any.len / 16; line++)
        sizes_encode(&entries, line << 32);
    sizes = (struct sizes){file_of(any), .file = file_of(buf_span(&entries))};
    for (size_t i = 0; i < any.len && i < 8; i++) {
        size_t at = any.data[i] * any.len / 256;
        uint64_t line = 0;

        for (size_t k = 0; k < at; k++)
            line += any.data[k] == '\n';
        CLAIM(fseeko(sizes.manifest, (off_t)at + 1, SEEK_SET) == 0);
        CLAIM(sizes_find(&sizes, &size) == (line < any.len / 16 ? 0 : -EBADMSG));
        CLAIM(line >= any.len / 16 || size == line << 32);
    }
    CLAIM(fclose(sizes.manifest) == 0 && fclose(sizes.file) == 0);
    buf_fini(&entries);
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
    check_records(span_of(data, size));
    check_unit(span_of(data, size));
    check_file_list(span_of(data, size));
    check_history(span_of(data, size));
    check_exclusions(span_of(data, size));
    check_blob_reports(span_of(data, size));
    check_sizes(span_of(data, size));
    check_line(span_of(data, size));
    check_seek((struct input){data, size});
    return 0;
}
