/*
 * inflate.c - inflate DIR GIB FILES: adds to the store of a stopped node what GIB GiB in files of
 * 128 MiB (big/N), and FILES files of 100 bytes, would leave there after a full compaction.
 *
 * The rows are real (docs/internals/formats.md), and the tables have the options that the node last
 * used. All packs have the same contents and are hard links, so 1 TiB takes 3 GB.
 */
#include <endian.h>
#include <err.h>
#include <fcntl.h>
#include <inttypes.h>
#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/proto/record.h"
#include "node/store/disk/block_rows.h"

#define PACK_BLOCKS 128u
#define PACK_LEN ((size_t)PACK_BLOCKS * BLOCK_LEN_MAX)
#define FILE_PACKS 32u
#define SMALL_LEN 100u
#define TABLE_LEN (32u << 20)
#define LINKS_PER_FILE 60000u
#define SCATTER UINT64_C(2654435761) /* a prime: a file's packs lie apart, as random names do */
#define NAME_LEN 64

static rocksdb_t *db;
static rocksdb_options_t **options;
static rocksdb_column_family_handle_t *families[ROCKS_N_FAMILIES];
static rocksdb_sstfilewriter_t *table;
static enum rocks_family family;
static char *error;

static uint64_t n_packs, block_sum;
static uint8_t contents[PACK_LEN];

/* --- tables ----------------------------------------------------------------------------------- */

static void check(void)
{
    if (error != NULL)
        errx(1, "%s", error);
}

static void open_database(void)
{
    rocksdb_options_t *db_options;
    char **names;
    size_t n;

    rocksdb_load_latest_options("db", rocksdb_create_default_env(), false,
                                rocksdb_cache_create_lru(TABLE_LEN), &db_options, &n, &names,
                                &options, &error);
    check();
    if (n != ROCKS_N_FAMILIES)
        errx(1, "the database has %zu column families", n);
    for (size_t i = 0; i < n; i++)
        rocksdb_options_set_disable_auto_compactions(options[i], 1);
    db = rocksdb_open_column_families(db_options, "db", (int)n, (const char *const *)names,
                                      (const rocksdb_options_t *const *)options, families, &error);
    check();
}

static void end_table(void)
{
    rocksdb_ingestexternalfileoptions_t *how;

    if (table == NULL)
        return;
    rocksdb_sstfilewriter_finish(table, &error);
    check();
    rocksdb_sstfilewriter_destroy(table);
    table = NULL;
    how = rocksdb_ingestexternalfileoptions_create();
    rocksdb_ingestexternalfileoptions_set_move_files(how, 1);
    rocksdb_ingest_external_file_cf(db, families[family], (const char *[]){"new.sst"}, 1, how,
                                    &error);
    check();
}

/* The keys of a family must come in order. */
static void put(enum rocks_family to, struct span key, struct span value)
{
    static uint64_t size;

    if (to != family || size >= TABLE_LEN)
        end_table();
    family = to;
    if (table == NULL) {
        table = rocksdb_sstfilewriter_create(rocksdb_envoptions_create(), options[family]);
        rocksdb_sstfilewriter_open(table, "new.sst", &error);
        check();
    }
    rocksdb_sstfilewriter_put(table, (const char *)key.data, key.len, (const char *)value.data,
                              value.len, &error);
    check();
    rocksdb_sstfilewriter_file_size(table, &size);
}

static void put_row(struct row_key key, const void *value, size_t len)
{
    put(ROCKS_STATE, span_of(key.bytes, key.len), span_of(value, len));
}

/* --- blocks ----------------------------------------------------------------------------------- */

/* Its bytes rise with the pack's number, and so do the names of its blocks. */
static uint64_t pack_id(uint64_t pack)
{
    return le64toh(htobe64(UINT64_MAX / n_packs * pack + n_packs));
}

static struct block_series series_of(uint64_t pack, uint32_t next)
{
    struct block_series series = {.id[6] = 1, .next = next};

    memcpy(series.id, &(uint64_t){htole64(pack_id(pack))}, 6);
    return series;
}

static struct block_ref data_ref(uint64_t block)
{
    struct block_ref ref = {.number[3] = block % PACK_BLOCKS};

    memcpy(ref.series, series_of(block / PACK_BLOCKS, 0).id, sizeof(ref.series));
    memcpy(ref.sum, &block_sum, sizeof(ref.sum));
    return ref;
}

/* Makes the n-th index block of level 1, which has half a pack, or of level 2, which is a file. */
static struct block_ref index_ref(unsigned level, uint64_t n, struct block_ref *children)
{
    struct block_series series = level == 1 ? series_of(n / 2, PACK_BLOCKS + n % 2)
                                            : series_of(n * FILE_PACKS, PACK_BLOCKS + 2);
    struct block_ref unused[BLOCK_FANOUT];

    for (uint64_t i = 0, at = n * BLOCK_FANOUT; i < BLOCK_FANOUT; i++, at++)
        children[i] = level == 1 ? data_ref(at)
                                 : index_ref(1, at / 2 * SCATTER % n_packs * 2 + i % 2, unused);
    return block_name(&series, level, span_of(children, sizeof(unused)));
}

static void put_index_rows(enum row_kind kind)
{
    struct block_ref children[BLOCK_FANOUT];
    uint32_t len = htole32(sizeof(children));

    for (unsigned level = 1; level <= 2; level++) {
        for (uint64_t n = 0; n < (level == 1 ? n_packs * 2 : n_packs / FILE_PACKS); n++) {
            struct row_key key = row_of_block(kind, index_ref(level, n, children));

            if (kind == ROW_BYTES)
                put_row(key, children, sizeof(children));
            else
                put_row(key, &len, sizeof(len));
        }
    }
}

static void put_data_locations(void)
{
    for (uint64_t block = 0; block < n_packs * PACK_BLOCKS; block++) {
        uint64_t id = pack_id(block / PACK_BLOCKS);
        uint32_t row[] = {htole32(BLOCK_LEN_MAX), htole32(id), htole32(id >> 32),
                          htole32(block % PACK_BLOCKS * BLOCK_LEN_MAX)};

        put_row(row_of_block(ROW_LOCATION, data_ref(block)), row, sizeof(row));
    }
}

static void put_pack(uint64_t pack)
{
    static char original[NAME_LEN];
    struct block_ref refs[PACK_BLOCKS];
    uint64_t id = pack_id(pack);
    char name[NAME_LEN];

    for (unsigned i = 0; i < PACK_BLOCKS; i++)
        refs[i] = data_ref(pack * PACK_BLOCKS + i);
    put_row(row_of_pack(id), refs, sizeof(refs));
    (void)snprintf(name, sizeof(name), "values/%02" PRIx64 "/%016" PRIx64, id & 0xff, id);
    if (pack % LINKS_PER_FILE == 0) {
        int fd = open(name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

        if (fd < 0 || write(fd, contents, PACK_LEN) != PACK_LEN || close(fd) < 0)
            err(1, "%s", name);
        memcpy(original, name, sizeof(name));
    } else if (link(original, name) < 0) {
        err(1, "%s", name);
    }
}

/* --- records ---------------------------------------------------------------------------------- */

/* The id of each inline value is its first eight bytes. */
static void put_record(struct span key, struct record rec)
{
    struct buf row = {0};

    rec.version = (struct ballot){.counter = 1700000000000000, .proposer = 1};
    rec.seq = rec.n_recent = 1;
    rec.mode = S_IFREG | 0644;
    rec.recent[0] = rec.generation = rec.rdev = hash_xxh3(key) >> 1 | 1;
    buf_u8(&row, !record_is_tree(&rec));
    if (!record_is_tree(&rec))
        buf_add(&row, contents, sizeof(uint64_t));
    record_encode(&row, key, &rec);
    if (row.err < 0)
        errx(1, "no memory");
    put(ROCKS_META, key, buf_span(&row));
    buf_fini(&row);
}

static struct span small_name(uint64_t n, char name[NAME_LEN])
{
    (void)snprintf(name, NAME_LEN, "small/%06" PRIu64 "/%03" PRIu64, n / 1000, n % 1000);
    return span_str(name);
}

static void put_files(uint64_t n_small)
{
    uint64_t sum = htole64(hash_xxh3(span_of(contents, SMALL_LEN)));
    struct record small = {.size = SMALL_LEN, .sums = span_of(&sum, sizeof(sum))};
    struct record big = {.flags = RECORD_TREE, .size = FILE_PACKS * PACK_LEN};
    struct block_ref children[BLOCK_FANOUT];
    char name[NAME_LEN];

    for (uint64_t n = 0; n < n_packs / FILE_PACKS; n++) {
        (void)snprintf(name, sizeof(name), "big/%06" PRIu64, n);
        big.root = index_ref(2, n, children);
        put_record(span_str(name), big);
    }
    for (uint64_t n = 0; n < n_small; n++)
        put_record(small_name(n, name), small);
    for (uint64_t n = 0; n < n_small; n++)
        put(ROCKS_DATA, small_name(n, name), span_of(contents, sizeof(uint64_t) + SMALL_LEN));
}

int main(int argc, char **argv)
{
    if (argc != 4)
        errx(2, "usage: inflate DIR GIB FILES");
    if (chdir(argv[1]) < 0)
        err(1, "%s", argv[1]);
    n_packs = (strtoull(argv[2], NULL, 10) << 30) / PACK_LEN;
    memset(contents, 'x', sizeof(contents));
    block_sum = htole64(hash_xxh3(span_of(contents, BLOCK_LEN_MAX)));
    open_database();
    put_index_rows(ROW_BYTES);
    put_data_locations();
    put_index_rows(ROW_LOCATION);
    for (uint64_t pack = 0; pack < n_packs; pack++)
        put_pack(pack);
    put_files(strtoull(argv[3], NULL, 10));
    end_table();
    (void)unlink("high-water"); /* and with it the claim that nothing has changed */
    _exit(0);
}
