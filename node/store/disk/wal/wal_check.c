/*
 * wal_check.c - follows the lengths of a log's records up to the first flaw, and classifies that.
 *
 * A record is a batch of writes. It begins with the u64 sequence number of the first, and their u32
 * count. Version 0.4.0 kept up to 1 MiB of zeros behind the last record.
 */
#include "node/store/disk/wal/wal_check.h"

#include <string.h>

#include "common/proto/crc.h"
#include "common/base/minmax.h"
#include "node/store/disk/wal/log_format.h"
#include "node/store/disk/wal/wal_files.h"

#define BATCH_HEAD_LEN 12u
#define BATCH_TAIL_LEN (sizeof(WAL_SYNCED_END) - 1)
#define EMPTY_LOG_LEN (HEADER_LEN + BATCH_HEAD_LEN) /* recovery begins a log with an empty batch */

/* A fragment as its header describes it. The offsets may lie beyond the end of the log. */
struct fragment {
    size_t body, end;
    uint32_t checksum;
    bool is_last;      /* of its record */
    bool is_plausible; /* RocksDB could have written this header here */
};

/* What zeros at the end of a log may be. */
enum zeros {
    ZEROS_DATA,       /* a complete record may end in them */
    ZEROS_PADDING,    /* padding, or any number of unsynced records */
    ZEROS_ONE_RECORD, /* the rest of the only unsynced record */
};

/* What the intact records have shown so far. */
struct walk {
    enum { MARKERS_UNKNOWN, MARKERS_PRESENT, MARKERS_ABSENT } markers;
    struct wal_report report;
};

/* --- fragments -------------------------------------------------------------------------------- */

static struct fragment fragment_at(struct span log, size_t at, bool is_first)
{
    size_t room = BLOCK_LEN - at % BLOCK_LEN, header = room < HEADER_LEN ? at + room : at;
    size_t block_end = header - header % BLOCK_LEN + BLOCK_LEN;
    struct fragment f = {.body = header + HEADER_LEN};
    struct cursor c;
    uint8_t type;

    if (f.body > log.len)
        return f;
    c = cursor_of(span_of(log.data + header, HEADER_LEN));
    f.checksum = cursor_u32(&c);
    f.end = f.body + cursor_u16(&c);
    type = cursor_u8(&c);
    f.is_last = type == (is_first ? TYPE_FULL : TYPE_LAST);
    if (f.is_last)
        f.is_plausible = f.end <= block_end;
    else
        f.is_plausible = type == (is_first ? TYPE_FIRST : TYPE_MIDDLE) && f.end == block_end;
    return f;
}

static bool is_intact(struct span log, struct fragment f)
{
    size_t type_at = f.body - 1;

    return f.is_plausible && f.end <= log.len &&
           crc_masked(crc_add(CRC_32C, 0, span_of(log.data + type_at, f.end - type_at))) ==
               f.checksum;
}

/* True if the fragment is complete and only its length is wrong. */
static bool matches_shorter(struct span log, struct fragment f)
{
    uint64_t crc = 0;

    for (size_t at = f.body - 1; at < min_u64(f.end - 1, log.len); at++) {
        crc = crc_add(CRC_32C, crc, span_of(log.data + at, 1));
        if (crc_masked(crc) == f.checksum)
            return true;
    }
    return false;
}

/*
 * True if f ends its record, and the file goes on. A lost sector that took a part of the length
 * also took the checksum before it, and such a header does not show where the record ends.
 */
static bool has_successor(struct span log, struct fragment f)
{
    return f.is_last && f.checksum != 0 && f.end < log.len;
}

/* --- records ---------------------------------------------------------------------------------- */

struct batch {
    size_t len, end;
    uint64_t sequence;
    uint32_t n_writes;
    bool is_synced; /* it ends with WAL_SYNCED_END */
};

/* False unless an intact record begins at `at`. */
static bool read_batch(struct span log, size_t at, struct batch *out)
{
    uint8_t head[BATCH_HEAD_LEN] = {0}, tail[BATCH_TAIL_LEN] = {0};
    struct cursor c = cursor_of(span_of(head, sizeof(head)));
    struct fragment f = {.end = at};
    size_t len = 0;

    while (!f.is_last) {
        f = fragment_at(log, f.end, f.end == at);
        if (!is_intact(log, f))
            return false;
        if (len < sizeof(head))
            memcpy(head + len, log.data + f.body, min_u64(f.end - f.body, sizeof(head) - len));
        for (size_t i = f.end - min_u64(f.end - f.body, sizeof(tail)); i < f.end; i++) {
            memmove(tail, tail + 1, sizeof(tail) - 1);
            tail[sizeof(tail) - 1] = log.data[i];
        }
        len += f.end - f.body;
    }
    *out = (struct batch){.len = len, .end = f.end, .sequence = cursor_u64(&c)};
    out->n_writes = cursor_u32(&c);
    out->is_synced = memcmp(tail, WAL_SYNCED_END, sizeof(tail)) == 0;
    return len >= sizeof(head);
}

/* Classifies what follows the last intact record, which ends at `at`. */
static enum wal_verdict classify_tail(struct span log, size_t at, enum zeros zeros)
{
    struct fragment f = {.end = at};
    size_t written = log.len;

    while (zeros != ZEROS_DATA && written > at && log.data[written - 1] == 0)
        written--;
    if (written == at)
        return WAL_INTACT;
    while (!f.is_last) {
        f = fragment_at(log, f.end, f.end == at);
        if (f.body > written)
            return WAL_TORN;
        if (!f.is_plausible || (zeros == ZEROS_ONE_RECORD && has_successor(log, f)))
            return WAL_DOUBTFUL;
        if (f.end > written)
            return matches_shorter(log, f) ? WAL_DOUBTFUL : WAL_TORN;
    }
    return WAL_DOUBTFUL;
}

/* --- logs ------------------------------------------------------------------------------------- */

/* True if no write is missing between the earlier logs and one whose first write is `sequence`. */
static bool continues(const struct wal_report *earlier, uint64_t sequence)
{
    return earlier->next_write == 0 ? earlier->verdict == WAL_INTACT
                                    : sequence <= earlier->next_write;
}

static void check_log(struct walk *w, uint64_t number, struct span log)
{
    struct wal_report *r = &w->report;
    size_t at = 0, n_records = 0, n_synced = 0;
    enum wal_verdict tail;
    enum zeros zeros;
    struct batch b;

    for (; read_batch(log, at, &b); at = b.end) {
        if (b.len == BATCH_HEAD_LEN)
            continue;
        if (at <= EMPTY_LOG_LEN && !continues(r, b.sequence)) {
            r->verdict = WAL_DOUBTFUL;
            return;
        }
        r->next_write = b.sequence + b.n_writes;
        n_records++;
        n_synced += b.is_synced;
        if (log.data[b.end - 1] != (uint8_t)WAL_RECORD_END[0])
            w->markers = MARKERS_ABSENT;
        else if (w->markers == MARKERS_UNKNOWN)
            w->markers = MARKERS_PRESENT;
    }
    if (w->markers != MARKERS_PRESENT)
        zeros = ZEROS_DATA;
    else
        zeros = n_records > 0 && n_synced == n_records ? ZEROS_ONE_RECORD : ZEROS_PADDING;
    tail = classify_tail(log, at, zeros);
    if (tail != WAL_INTACT || r->verdict == WAL_INTACT)
        *r = (struct wal_report){tail, number, at, r->next_write};
}

int wal_check(const char *db, uint64_t oldest, struct wal_report *out)
{
    struct walk w = {MARKERS_UNKNOWN, {.verdict = WAL_INTACT}};
    struct buf numbers = {0};
    int err = wal_files_list(db, &numbers);

    for (size_t at = 0; err == 0 && at < numbers.len; at += sizeof(uint64_t)) {
        struct buf log = {0};
        uint64_t number;

        memcpy(&number, numbers.data + at, sizeof(number));
        if (number >= oldest && w.report.verdict != WAL_DOUBTFUL)
            err = wal_files_read(db, number, &log);
        if (err == 0 && log.len > EMPTY_LOG_LEN)
            check_log(&w, number, buf_span(&log));
        buf_fini(&log);
    }
    buf_fini(&numbers);
    *out = w.report;
    return err;
}
