/*
 * fuzz_wal_check.c - logs of consecutive writes are intact, however many zeros follow them. A cut
 * never makes the last one doubtful; a flipped bit or a zeroed write always does. A zero tail does
 * only in a synced log, if it begins behind the header of a record that is neither the first nor
 * the last. Any other bytes get a verdict too.
 *
 * Input: the records and zeros of two logs, then edits of each.
 */
#include <string.h>
#include <unistd.h>

#include "node/store/disk/wal/wal_check.h"
#include "tests/fuzz/grammar.h"

#define N_LOGS 2u
#define PATH_LEN 64
#define HEADER_LEN 7u

static uint32_t masked_crc32c(struct span bytes)
{
    uint32_t c = UINT32_MAX;

    for (size_t i = 0; i < bytes.len; i++) {
        c ^= bytes.data[i];
        for (unsigned k = 0; k < 8; k++)
            c = c & 1 ? c >> 1 ^ 0x82f63b78u : c >> 1;
    }
    return (~c >> 15 | ~c << 17) + 0xa282ead8u;
}

static void add_record(struct buf *log, uint64_t *sequence, unsigned n_writes, bool is_synced)
{
    struct buf typed = {0};

    buf_u8(&typed, 1);
    buf_u64(&typed, *sequence);
    buf_u32(&typed, n_writes);
    for (unsigned i = 0; i < n_writes; i++)
        buf_u32(&typed, i);
    buf_add_str(&typed, is_synced ? WAL_SYNCED_END : WAL_RECORD_END);
    buf_u32(log, masked_crc32c(buf_span(&typed)));
    buf_u16(log, (uint16_t)(typed.len - 1));
    buf_add_span(log, buf_span(&typed));
    buf_fini(&typed);
    *sequence += n_writes;
}

static enum wal_verdict judge(const struct buf logs[N_LOGS])
{
    char dir[] = "/dev/shm/kvfs-fuzz-XXXXXX", paths[N_LOGS][PATH_LEN];
    struct wal_report report;

    CLAIM(mkdtemp(dir) != NULL);
    for (unsigned i = 0; i < N_LOGS; i++) {
        FILE *file;

        (void)snprintf(paths[i], PATH_LEN, "%s/%06u.log", dir, i + 1);
        file = fopen(paths[i], "we");
        CLAIM(file != NULL);
        CLAIM(logs[i].len == 0 || fwrite(logs[i].data, logs[i].len, 1, file) == 1);
        CLAIM(fclose(file) == 0);
    }
    CLAIM(wal_check(dir, 0, &report) == 0);
    CLAIM(unlink(paths[0]) == 0 && unlink(paths[1]) == 0 && rmdir(dir) == 0);
    return report.verdict;
}

static void check_zero_tail(struct input *in, struct buf earlier, uint64_t sequence, bool is_synced)
{
    unsigned n = input_u8(in) % 4u + 1, flawed = input_u8(in) % n;
    struct buf log = {0};
    size_t start = 0, at = 0;

    for (unsigned i = 0; i < n; i++) {
        size_t before = log.len;

        add_record(&log, &sequence, input_u8(in) % 8u + 1, is_synced);
        if (i == flawed) {
            start = before;
            at = start + input_u8(in) % (log.len - start);
        }
    }
    memset(log.data + at, 0, log.len - at);
    CLAIM((judge((struct buf[]){earlier, log}) == WAL_DOUBTFUL) ==
          (is_synced && flawed > 0 && flawed + 1 < n && at >= start + HEADER_LEN));
    buf_fini(&log);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    struct buf logs[N_LOGS] = {0};
    size_t last_at[N_LOGS] = {0};
    bool is_synced = input_u8(&in) % 2u == 1;
    uint64_t sequence = 1;
    size_t used = 0, at;
    uint8_t bit;

    for (unsigned i = 0; i < N_LOGS; i++) {
        for (unsigned n = input_u8(&in) % 8u + 1; n > 0; n--) {
            last_at[i] = logs[i].len;
            add_record(&logs[i], &sequence, input_u8(&in) + 1u, is_synced);
        }
        used = logs[i].len;
        for (unsigned n = input_u8(&in) * 3u; n > 0; n--)
            buf_u8(&logs[i], 0);
    }
    CLAIM(judge(logs) == WAL_INTACT);
    check_zero_tail(&in, logs[1], sequence, is_synced);
    at = (last_at[1] + input_u8(&in)) % used;
    bit = (uint8_t)(1u << input_u8(&in) % 8u);
    CLAIM(judge((struct buf[]){logs[0], {.data = logs[1].data, .len = at}}) != WAL_DOUBTFUL);
    logs[1].data[at] ^= bit;
    CLAIM(judge(logs) == WAL_DOUBTFUL);
    logs[1].data[at] ^= bit;
    memset(logs[0].data + last_at[0], 0, logs[0].len - last_at[0]);
    CLAIM(judge(logs) == WAL_DOUBTFUL);
    for (unsigned i = 0; i < N_LOGS; i++)
        grammar_edit(&in, &logs[i]);
    (void)judge(logs);
    for (unsigned i = 0; i < N_LOGS; i++)
        buf_fini(&logs[i]);
    return 0;
}
