/*
 * fuzz_wal_tail.c - logs of consecutive writes are neither torn nor have a gap, however many zeros
 * follow them. Zeros in place of a write are a gap. Any other bytes get a verdict too.
 *
 * Input: the records and zeros of two logs, then edits of each.
 */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "node/store/disk/wal_tail.h"
#include "tests/fuzz/grammar.h"

#define N_LOGS 2u
#define PATH_LEN 64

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

static void add_record(struct buf *log, uint64_t *sequence, unsigned n_writes)
{
    struct buf typed = {0};

    buf_u8(&typed, 1);
    buf_u64(&typed, *sequence);
    buf_u32(&typed, n_writes);
    for (unsigned i = 0; i < n_writes; i++)
        buf_u32(&typed, i);
    buf_u32(log, masked_crc32c(buf_span(&typed)));
    buf_u16(log, (uint16_t)(typed.len - 1));
    buf_add_span(log, buf_span(&typed));
    buf_fini(&typed);
    *sequence += n_writes;
}

/* Returns the result of wal_tail_find_gap(). */
static int judge(const struct buf logs[N_LOGS], bool *torn)
{
    char dir[] = "/dev/shm/kvfs-fuzz-XXXXXX", paths[N_LOGS][PATH_LEN];
    int err;

    CLAIM(mkdtemp(dir) != NULL);
    for (unsigned i = 0; i < N_LOGS; i++) {
        FILE *file;

        (void)snprintf(paths[i], PATH_LEN, "%s/%06u.log", dir, i + 1);
        file = fopen(paths[i], "we");
        CLAIM(file != NULL);
        CLAIM(logs[i].len == 0 || fwrite(logs[i].data, logs[i].len, 1, file) == 1);
        CLAIM(fclose(file) == 0);
    }
    CLAIM(wal_tail_check(dir, torn) == 0);
    err = wal_tail_find_gap(dir, 0);
    CLAIM(unlink(paths[0]) == 0 && unlink(paths[1]) == 0 && rmdir(dir) == 0);
    return err;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    struct buf logs[N_LOGS] = {0};
    size_t last_at[N_LOGS] = {0};
    uint64_t sequence = 1;
    bool torn = true;
    int err;

    for (unsigned i = 0; i < N_LOGS; i++) {
        for (unsigned n = input_u8(&in) % 8u + 1; n > 0; n--) {
            last_at[i] = logs[i].len;
            add_record(&logs[i], &sequence, input_u8(&in) + 1u);
        }
        for (unsigned n = input_u8(&in) * 3u; n > 0; n--)
            buf_u8(&logs[i], 0);
    }
    CLAIM(judge(logs, &torn) == 0 && !torn);
    memset(logs[0].data + last_at[0], 0, logs[0].len - last_at[0]);
    CLAIM(judge(logs, &torn) == -EBADMSG);
    for (unsigned i = 0; i < N_LOGS; i++)
        grammar_edit(&in, &logs[i]);
    err = judge(logs, &torn);
    CLAIM(err == 0 || err == -EBADMSG);
    for (unsigned i = 0; i < N_LOGS; i++)
        buf_fini(&logs[i]);
    return 0;
}
