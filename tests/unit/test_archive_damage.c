/* test_archive_damage.c - damages each part of a backup in turn, and reads what is left. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "common/base/hash.h"
#include "common/proto/keypath.h"
#include "ctl/archive/reader.h"
#include "ctl/archive/writer.h"

#define HOLE_LEN 4096U

enum form { DIRECTORY, SMALL, STREAMED, SPARSE, SUMMED };

static const struct sample {
    const char *key;
    enum form form;
    unsigned parents; /* a set of samples */
} samples[] = {
    {ROOT_KEY, DIRECTORY, 0},      {"dir/", DIRECTORY, 1},       {"dir/implicit/small", SMALL, 3},
    {"dir/streamed", STREAMED, 3}, {"dir/with-hole", SPARSE, 3}, {"last", SUMMED, 1},
};
#define N_SAMPLES (sizeof(samples) / sizeof(*samples))
#define ALL_SAMPLES ((1U << N_SAMPLES) - 1)

static void write_sample(struct writer *w, const struct sample *s, struct span value)
{
    struct extent data = {.offset = s->form == SPARSE ? HOLE_LEN : 0, .length = value.len};
    struct record rec = {.mode = S_IFREG | 0644, .size = data.offset + value.len};
    uint64_t sum = hash_xxh3(value);
    struct writer_key k = {span_str(s->key), &rec, .data = &data, .n_data = 1,
                           .data_sum = s->form == SUMMED ? &sum : NULL};

    if (s->form == DIRECTORY)
        rec = (struct record){.mode = S_IFDIR | 0750};
    if (s->form == SMALL)
        k.head = value;
    assert_int_equal(writer_begin_key(w, &k), 0);
    assert_int_equal(writer_data(w, data.offset, value), 0);
    assert_int_equal(writer_end_key(w), 0);
}

static FILE *write_archive(struct span value)
{
    FILE *file = fdopen(memfd_create("archive", 0), "w+");
    struct writer *w;

    assert_int_equal(writer_new(file, span_str(""), NULL, &w), 0);
    for (size_t i = 0; i < N_SAMPLES; i++)
        write_sample(w, &samples[i], value);
    assert_int_equal(writer_finish(w), 0);
    writer_free(w);
    return file;
}

struct outcome {
    unsigned intact, substituted; /* sets of samples */
    unsigned n_reports;
    struct err report;
};

static void read_member(struct reader *r, const struct tar_member *m, struct span value,
                        struct outcome *o)
{
    struct buf got = {0};
    struct span bytes;
    uint64_t offset;
    unsigned i = 0;
    int rc;

    while (i < N_SAMPLES - 1 && !span_eq(m->key, span_str(samples[i].key)))
        i++;
    assert_true(span_eq(m->key, span_str(samples[i].key)));
    assert_int_equal((o->intact | o->substituted) & (samples[i].parents | 1U << i),
                     samples[i].parents);
    while ((rc = reader_data(r, &offset, &bytes)) == 1) {
        assert_int_equal(offset, got.len + (samples[i].form == SPARSE ? HOLE_LEN : 0));
        buf_add_span(&got, bytes);
    }
    if (m->is_substitute) {
        assert_int_equal(m->rec.mode, S_IFDIR | 0700);
        o->substituted |= 1U << i;
    } else if (rc != READER_DAMAGED) {
        assert_int_equal(rc, 0);
        assert_true(samples[i].form == DIRECTORY || span_eq(buf_span(&got), value));
        o->intact |= 1U << i;
    }
    buf_fini(&got);
}

static struct outcome read_archive(int fd, struct span value)
{
    struct outcome o = {0};
    struct tar_member m;
    struct reader *r;
    int rc;

    assert_int_equal(lseek(fd, 0, SEEK_SET), 0);
    assert_int_equal(reader_new(fd, &o.report, &r), 0);
    while ((rc = reader_next(r, &m)) == 1 || rc == READER_DAMAGED) {
        if (rc == 1)
            read_member(r, &m, value, &o);
        else
            o.n_reports++;
    }
    assert_int_equal(rc, 0);
    assert_int_equal(reader_n_damaged(r), __builtin_popcount(ALL_SAMPLES & ~o.intact));
    assert_in_range(reader_n_damaged(r), 0, 1);
    reader_free(r);
    return o;
}

static void flip(int fd, off_t at)
{
    uint8_t byte;

    assert_int_equal(pread(fd, &byte, 1, at), 1);
    byte ^= 1U << at % 8;
    assert_int_equal(pwrite(fd, &byte, 1, at), 1);
}

static void any_wrong_byte_is_reported_and_costs_at_most_the_key_that_is_named(void **state)
{
    struct span value = span_str("balance: 100");
    FILE *file = write_archive(value);
    off_t len = ftello(file);
    unsigned ever_lost = 0;

    (void)state;
    assert_int_equal(read_archive(fileno(file), value).n_reports, 0);
    for (off_t at = 0; at < len; at++) {
        struct outcome o;

        flip(fileno(file), at);
        o = read_archive(fileno(file), value);
        flip(fileno(file), at);
        assert_int_equal(o.n_reports, 1);
        for (unsigned i = 0; i < N_SAMPLES; i++) {
            if (!(o.intact >> i & 1) && strstr(o.report.msg, samples[i].key) == NULL)
                fail_msg("byte %d, of %s: %s", (int)at, samples[i].key, o.report.msg);
        }
        ever_lost |= ALL_SAMPLES & ~o.intact;
    }
    assert_int_equal(ever_lost, ALL_SAMPLES);
    assert_int_equal(fclose(file), 0);
}

static void any_lost_sector_costs_at_most_one_key_even_if_the_files_are_backups(void **state)
{
    static const uint8_t zeros[TAR_BLOCK_LEN];
    static uint8_t inner[32U << 10];
    FILE *file = write_archive(span_str("inner"));
    struct span value = span_of(inner, (size_t)pread(fileno(file), inner, sizeof(inner), 0));
    uint8_t sector[TAR_BLOCK_LEN];

    (void)state;
    assert_int_equal(fclose(file), 0);
    file = write_archive(value);
    for (off_t at = 0; pread(fileno(file), sector, sizeof(sector), at) > 0; at += TAR_BLOCK_LEN) {
        assert_int_equal(pwrite(fileno(file), zeros, sizeof(zeros), at), sizeof(zeros));
        assert_int_equal(read_archive(fileno(file), value).n_reports,
                         memcmp(sector, zeros, sizeof(zeros)) != 0);
        assert_int_equal(pwrite(fileno(file), sector, sizeof(sector), at), sizeof(sector));
    }
    assert_int_equal(fclose(file), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(any_wrong_byte_is_reported_and_costs_at_most_the_key_that_is_named),
        cmocka_unit_test(any_lost_sector_costs_at_most_one_key_even_if_the_files_are_backups),
    };

    return cmocka_run_group_tests_name("archive_damage", tests, NULL, NULL);
}
