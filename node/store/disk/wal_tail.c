/*
 * wal_tail.c - tells whether RocksDB's log is damaged, or only torn by a power loss.
 *
 * The log consists of blocks of 32 KiB, and these of fragments of records. No fragment crosses the
 * end of a block; if there is no room for a header, the end stays empty.
 *
 *   u32 checksum (crc32c of type and bytes, masked), u16 length, u8 type, bytes
 *   type: 1 a whole record; 2 the first, 3 a middle, 4 the last fragment of one
 *
 * A record is a batch of writes. It begins with the u64 sequence number of the first, and their u32
 * count. Zeros may follow the last record (wal_fill.h).
 */
#include "node/store/disk/wal_tail.h"

#include <errno.h>
#include <pthread.h>
#include <stdint.h>
#include <string.h>

#include "common/base/minmax.h"
#include "node/store/disk/wal_files.h"

#define BLOCK 32768u
#define HEAD WAL_HEADER_LEN
#define SECTOR 512u
#define TYPE_FULL 1
#define TYPE_FIRST 2
#define TYPE_LAST 4
#define BATCH_HEAD 12u
#define EMPTY_LOG_LEN (HEAD + BATCH_HEAD) /* recovery starts a new log with an empty batch */

static uint32_t crc_table[256];

static void make_table(void)
{
    for (uint32_t i = 0; i < 256; i++) {
        uint32_t c = i;

        for (unsigned k = 0; k < 8; k++)
            c = c & 1 ? c >> 1 ^ 0x82f63b78u : c >> 1;
        crc_table[i] = c;
    }
}

static uint32_t masked_crc32c(const uint8_t *p, size_t len)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    uint32_t c = UINT32_MAX;

    (void)pthread_once(&once, make_table);
    for (size_t i = 0; i < len; i++)
        c = crc_table[(c ^ p[i]) & 0xff] ^ c >> 8;
    c = ~c;
    return (c >> 15 | c << 17) + 0xa282ead8u;
}

/* Returns the length that the header at `at` states, itself included; 0: it is not a header. */
static size_t stated_len(struct span log, size_t at)
{
    size_t room = min_u64(BLOCK - at % BLOCK, log.len - at), len;
    struct cursor c = cursor_of(span_of(log.data + at, room));
    uint8_t type;

    (void)cursor_u32(&c);
    len = HEAD + cursor_u16(&c);
    type = cursor_u8(&c);
    return c.err == 0 && type >= TYPE_FULL && type <= TYPE_LAST && len <= room ? len : 0;
}

/* Returns the length of the fragment at `at`, header included; 0: there is no whole one. */
static size_t fragment_at(struct span log, size_t at, uint8_t *type)
{
    size_t len = stated_len(log, at);
    struct cursor c = cursor_of(span_of(log.data + at, len));

    if (len == 0 || cursor_u32(&c) != masked_crc32c(log.data + at + HEAD - 1, len - HEAD + 1))
        return 0;
    *type = log.data[at + HEAD - 1];
    return len;
}

/* The part of a log before the first fragment that is not whole. */
struct intact {
    size_t len;
    bool ends_within_record;
    /* The sequence numbers of its first write and of the one after its last; 0: it has none. */
    uint64_t first_write, next_write;
};

static struct intact find_intact(struct span log)
{
    struct intact part = {0};
    uint8_t head[BATCH_HEAD] = {0}, type;
    size_t n_head = 0, len;

    while (part.len < log.len && (len = fragment_at(log, part.len, &type)) > 0) {
        size_t n = min_u64(len - HEAD, BATCH_HEAD - n_head);

        memcpy(head + n_head, log.data + part.len + HEAD, n);
        n_head += n;
        part.ends_within_record = type != TYPE_FULL && type != TYPE_LAST;
        if (!part.ends_within_record) {
            struct cursor c = cursor_of(span_of(head, n_head));
            uint64_t sequence = cursor_u64(&c);

            if (part.first_write == 0)
                part.first_write = sequence;
            part.next_write = sequence + cursor_u32(&c);
            n_head = 0;
        }
        part.len += len;
        if (BLOCK - part.len % BLOCK < HEAD)
            part.len = min_u64(part.len + BLOCK - part.len % BLOCK, log.len);
    }
    return part;
}

static bool all_zero(const uint8_t *p, size_t len)
{
    return len == 0 || (p[0] == 0 && memcmp(p, p + 1, len - 1) == 0);
}

/*
 * Returns whether the fragment at `at` breaks off into the unused zeros, or has an empty sector. Of
 * its first sector only the rest from `at` on counts.
 */
static bool is_incomplete(struct span log, size_t at)
{
    size_t fragment_end = min_u64(at + max_u64(stated_len(log, at), HEAD), log.len);

    if (all_zero(log.data + fragment_end - 1, log.len - fragment_end + 1))
        return true;
    while (at < fragment_end) {
        size_t end = min_u64(at - at % SECTOR + SECTOR, log.len);

        if (all_zero(log.data + at, end - at))
            return true;
        at = end;
    }
    return false;
}

/* Returns whether a record begins anywhere behind `at`: then the one at `at` is not the last. */
static bool has_record_behind(struct span log, size_t at)
{
    uint8_t type;

    for (at++; at + HEAD <= log.len; at++) {
        type = log.data[at + HEAD - 1];
        if ((type == TYPE_FULL || type == TYPE_FIRST) && fragment_at(log, at, &type) > 0)
            return true;
    }
    return false;
}

enum verdict { WHOLE, TORN, DAMAGED };

static enum verdict judge(struct span log)
{
    struct intact part = find_intact(log);
    size_t bad = part.len;

    if (bad == log.len)
        return WHOLE;
    if (all_zero(log.data + bad, log.len - bad))
        return part.ends_within_record ? TORN : WHOLE;
    return is_incomplete(log, bad) && !has_record_behind(log, bad) ? TORN : DAMAGED;
}

int wal_tail_check(const char *db, bool *torn)
{
    struct buf numbers = {0};
    enum verdict verdict = WHOLE;
    int err = wal_files_list(db, &numbers);

    for (size_t at = 0; err == 0 && verdict == WHOLE && at < numbers.len; at += sizeof(uint64_t)) {
        struct buf log = {0};
        uint64_t number;

        memcpy(&number, numbers.data + at, sizeof(number));
        err = wal_files_read(db, number, &log);
        if (err == 0)
            verdict = judge(buf_span(&log));
        if (verdict == TORN && at + sizeof(number) < numbers.len)
            verdict = DAMAGED; /* not the last log: it was synced long ago */
        buf_fini(&log);
    }
    buf_fini(&numbers);
    if (err == 0)
        *torn = verdict == TORN;
    return err;
}

/* True if zeros replace a header. A write that the end of the disk cut short leaves none. */
static bool has_zeroed_header(struct span log, size_t from)
{
    for (size_t at = from; at + HEAD <= log.len; at += BLOCK - at % BLOCK) {
        if (all_zero(log.data + at, HEAD))
            return true;
    }
    return false;
}

/* Zeros in earlier logs were unused space if this one goes on with the write after theirs. */
static int check_continues(struct span log, uint64_t *next_write)
{
    struct intact part = find_intact(log);

    if (part.first_write != 0 && part.len > EMPTY_LOG_LEN) {
        if (part.first_write > *next_write)
            return -EBADMSG;
        *next_write = UINT64_MAX;
    }
    if (has_zeroed_header(log, part.len))
        *next_write = min_u64(*next_write, part.next_write);
    return 0;
}

int wal_tail_find_gap(const char *db, uint64_t oldest)
{
    struct buf numbers = {0};
    uint64_t next_write = UINT64_MAX; /* the one that belongs after the last zeros, if any */
    int err = wal_files_list(db, &numbers);

    for (size_t at = 0; err == 0 && at < numbers.len; at += sizeof(uint64_t)) {
        struct buf log = {0};
        uint64_t number;

        memcpy(&number, numbers.data + at, sizeof(number));
        if (number >= oldest)
            err = wal_files_read(db, number, &log);
        if (err == 0)
            err = check_continues(buf_span(&log), &next_write);
        buf_fini(&log);
    }
    buf_fini(&numbers);
    return err;
}
