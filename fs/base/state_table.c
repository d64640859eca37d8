/*
 * state_table.c - a header, and then slots of a few sizes, back to back.
 *
 * A record is never changed in place. It is written to a free slot, and published by one atomic
 * store of its type. Meanwhile the header names both slots, so that a successor keeps only one.
 */
#include "fs/base/state_table.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/log.h"

#define INITIAL_SIZE ((size_t)1 << 20)
#define UNIT 64U
#define N_LINEAR_CLASSES 16U      /* whose sizes grow by a unit; those of the others double */
#define N_CLASSES 34U             /* up to 256 MiB */
#define GENERATION_MAX (1U << 21) /* the highest three bits of an inode's id mark .kvfs */

struct header {
    uint32_t version;
    _Atomic uint32_t is_incomplete;
    uint64_t generation; /* counts the workers */
    _Atomic uint64_t end;
    _Atomic uint64_t replaced, replacement; /* slots; replacement 0: no change is under way */
    _Atomic uint32_t successor_version;     /* the highest that a starting worker reads */
};
static_assert(sizeof(struct header) <= UNIT, "the first slot follows it");

struct slot {
    _Atomic uint16_t type;
    uint16_t size_class;
    uint32_t len;
    union {
        uint64_t checksum;
        uint64_t next_free;
    };
    uint8_t data[];
};

struct state_table {
    int fd;
    uint64_t first_id;
    struct buf inherited[N_STATE_TYPES]; /* offsets, until they are restored */

    pthread_mutex_t lock; /* guards all below; innermost */
    enum { TABLE_OPENED, TABLE_LOADED, TABLE_READ_ONLY } state;
    struct header *header; /* the mapping, which moves when it grows */
    size_t size;
    uint64_t first_free[N_CLASSES];
};

/* --- slots --- */

static size_t class_size(unsigned size_class)
{
    if (size_class < N_LINEAR_CLASSES)
        return (size_t)(size_class + 1) * UNIT;
    return (size_t)N_LINEAR_CLASSES * UNIT << (size_class + 1 - N_LINEAR_CLASSES);
}

static struct slot *slot_at(const struct state_table *t, uint64_t offset)
{
    return (void *)((uint8_t *)t->header + offset);
}

static uint64_t checksum_of(struct span record, unsigned type)
{
    return hash_xxh3(record) + type;
}

static bool grow_locked(struct state_table *t)
{
    void *moved;

    if (ftruncate(t->fd, (off_t)(2 * t->size)) < 0)
        return false;
    moved = mremap(t->header, t->size, 2 * t->size, MREMAP_MAYMOVE);
    if (moved == MAP_FAILED)
        return false;
    t->header = moved;
    t->size *= 2;
    return true;
}

/* Returns the offset of a free slot for a record of this length, or 0. */
static uint64_t allocate_locked(struct state_table *t, size_t len)
{
    unsigned size_class = 0;
    uint64_t offset;

    while (class_size(size_class) - sizeof(struct slot) < len) {
        if (++size_class == N_CLASSES)
            return 0;
    }
    offset = t->first_free[size_class];
    if (offset != 0) {
        t->first_free[size_class] = slot_at(t, offset)->next_free;
        return offset;
    }
    offset = t->header->end;
    while (offset + class_size(size_class) > t->size) {
        if (!grow_locked(t))
            return 0;
    }
    slot_at(t, offset)->size_class = (uint16_t)size_class;
    t->header->end = offset + class_size(size_class);
    return offset;
}

/* A hand-over may include the contents of files, whose memory must not stay in use. */
static void release_pages_locked(struct state_table *t, uint64_t offset, size_t size)
{
    uint64_t mask = (uint64_t)getpagesize() - 1;
    uint64_t from = (offset + sizeof(struct slot) + mask) & ~mask, to = (offset + size) & ~mask;

    if (from < to)
        (void)madvise((uint8_t *)t->header + from, to - from, MADV_REMOVE);
}

static void free_locked(struct state_table *t, uint64_t offset)
{
    struct slot *s = slot_at(t, offset);

    s->type = STATE_FREE;
    atomic_signal_fence(memory_order_seq_cst); /* the checksum must outlast the type */
    s->next_free = t->first_free[s->size_class];
    t->first_free[s->size_class] = offset;
    release_pages_locked(t, offset, class_size(s->size_class));
}

/* --- changes --- */

static void put_locked(struct state_table *t, struct state_slot *slot, enum state_type type,
                       const struct buf *record)
{
    uint64_t offset = record->err == 0 ? allocate_locked(t, record->len) : 0;
    struct slot *s;

    if (offset == 0) {
        if (!atomic_exchange(&t->header->is_incomplete, true))
            log_event(EVENT_STATE_TABLE_FULL,
                      "effect=\"the mount can no longer restart or reload\" remedy=remount");
        return;
    }
    s = slot_at(t, offset);
    s->len = (uint32_t)record->len;
    if (record->len > 0)
        memcpy(s->data, record->data, record->len);
    s->checksum = checksum_of(buf_span(record), type);
    t->header->replaced = slot->offset;
    t->header->replacement = offset;
    s->type = (uint16_t)type;
    if (slot->offset != 0)
        free_locked(t, slot->offset);
    t->header->replacement = 0;
    slot->offset = offset;
}

void state_put(struct state_table *t, struct state_slot *slot, enum state_type type,
               struct buf *record)
{
    if (t != NULL) {
        pthread_mutex_lock(&t->lock);
        assert(t->state != TABLE_OPENED && type != STATE_FREE);
        if (t->state == TABLE_LOADED)
            put_locked(t, slot, type, record);
        pthread_mutex_unlock(&t->lock);
    }
    buf_fini(record);
}

void state_drop(struct state_table *t, struct state_slot *slot)
{
    if (t == NULL || slot->offset == 0)
        return;
    pthread_mutex_lock(&t->lock);
    if (t->state == TABLE_LOADED)
        free_locked(t, slot->offset);
    slot->offset = 0;
    pthread_mutex_unlock(&t->lock);
}

/* --- taking over --- */

static bool is_intact(const struct state_table *t, uint64_t offset)
{
    const struct slot *s = slot_at(t, offset);

    if (s->size_class >= N_CLASSES || class_size(s->size_class) > t->header->end - offset)
        return false;
    return s->type == STATE_FREE ||
           (s->type < N_STATE_TYPES && s->len <= class_size(s->size_class) - sizeof(*s) &&
            s->checksum == checksum_of(span_of(s->data, s->len), s->type));
}

static int index_slots(struct state_table *t)
{
    struct header *h = t->header;
    uint64_t obsolete = 0;

    if (h->end > t->size || h->end % UNIT != 0 || h->replacement >= h->end ||
        h->replacement % UNIT != 0)
        return -EBADMSG;
    if (h->replacement != 0 && slot_at(t, h->replacement)->type != STATE_FREE)
        obsolete = h->replaced;
    for (uint64_t at = UNIT; at < h->end; at += class_size(slot_at(t, at)->size_class)) {
        if (!is_intact(t, at))
            return -EBADMSG;
        if (slot_at(t, at)->type == STATE_FREE || at == obsolete)
            free_locked(t, at);
        else
            buf_u64(&t->inherited[slot_at(t, at)->type], at);
    }
    h->replacement = 0;
    return 0;
}

static int map_file(struct state_table *t)
{
    struct header first = {.version = STATE_TABLE_VERSION, .end = UNIT};
    struct stat st;
    void *mapping;

    if (fstat(t->fd, &st) < 0 || (st.st_size == 0 && pwrite(t->fd, &first, sizeof(first), 0) < 0))
        return -errno;
    t->size = (size_t)st.st_size > INITIAL_SIZE ? (size_t)st.st_size : INITIAL_SIZE;
    if (ftruncate(t->fd, (off_t)t->size) < 0)
        return -errno;
    mapping = mmap(NULL, t->size, PROT_READ | PROT_WRITE, MAP_SHARED, t->fd, 0);
    if (mapping == MAP_FAILED)
        return -errno;
    t->header = mapping;
    return 0;
}

int state_table_load(struct state_table *t, struct err *why)
{
    int err = map_file(t);

    if (t->header == NULL)
        return err_set(why, err, "cannot map the state table: %s", strerror(-err));
    if (t->header->is_incomplete)
        return err_set(why, -EBADMSG, "the state table is incomplete, because memory ran out");
    if (t->header->generation >= GENERATION_MAX)
        return err_set(why, -EOVERFLOW, "the mount has had %u workers", GENERATION_MAX);
    if (index_slots(t) < 0)
        return err_set(why, -EBADMSG, "the state table is damaged");
    t->header->version = STATE_TABLE_VERSION;
    t->first_id = (t->header->generation++ << IDS_PER_WORKER_BITS) + 1;
    t->state = TABLE_LOADED;
    return 0;
}

/* A slot never changes its size, so the walk is safe during changes. */
int state_table_peek(const struct state_table *t, enum state_type type, struct buf *out)
{
    uint64_t at = UNIT;
    struct slot s;

    for (;; at += class_size(s.size_class)) {
        if (pread(t->fd, &s, sizeof(s), (off_t)at) != sizeof(s) || s.size_class >= N_CLASSES)
            return -EBADMSG;
        if (s.type == type && s.len < class_size(s.size_class))
            break;
    }
    if (buf_reserve(out, s.len) == NULL)
        return -ENOMEM;
    if (pread(t->fd, out->data, s.len, (off_t)(at + sizeof(s))) != (ssize_t)s.len)
        return -EBADMSG;
    out->len = s.len;
    return s.checksum == checksum_of(buf_span(out), type) ? 0 : -EBADMSG;
}

/* Each record is copied, since restoring one may move the mapping. */
int state_restore(struct state_table *t, enum state_type type, state_restore_fn *restore, void *arg)
{
    struct cursor offsets = cursor_of(buf_span(&t->inherited[type]));
    struct buf copy = {0};
    int err = t->inherited[type].err;

    while (err == 0 && cursor_left(&offsets) > 0) {
        struct state_slot slot = {cursor_u64(&offsets)};
        struct cursor record;

        pthread_mutex_lock(&t->lock);
        err = buf_set(&copy, span_of(slot_at(t, slot.offset)->data, slot_at(t, slot.offset)->len));
        pthread_mutex_unlock(&t->lock);
        record = cursor_of(buf_span(&copy));
        if (err == 0)
            err = restore(arg, slot, &record);
        if (err == 0)
            err = record.err;
    }
    buf_fini(&copy);
    buf_fini(&t->inherited[type]);
    return err;
}

struct single_record {
    struct state_slot *slot;
    struct buf *bytes;
};

static int restore_single(void *arg, struct state_slot slot, struct cursor *record)
{
    struct single_record *single = arg;

    if (single->slot->offset != 0)
        return -EBADMSG;
    *single->slot = slot;
    return buf_set(single->bytes, cursor_bytes(record, cursor_left(record)));
}

int state_restore_one(struct state_table *t, enum state_type type, struct state_slot *slot,
                      struct buf *record)
{
    return state_restore(t, type, restore_single, &(struct single_record){slot, record});
}

/* --- lifetime --- */

int state_table_open(int fd, struct state_table **out, struct err *why)
{
    const uint32_t own = STATE_TABLE_VERSION;
    uint32_t version = own; /* of an empty file */
    ssize_t len = pread(fd, &version, sizeof(version), 0);
    struct state_table *t;

    if (len < 0)
        return err_set(why, -EBADF, "cannot read the state table: %s", strerror(errno));
    if (version == 0 || version > STATE_TABLE_VERSION)
        return err_set(why, -EPROTO, "the state table has version %u, and this program reads %u",
                       version, STATE_TABLE_VERSION);
    if (len > 0 && pwrite(fd, &own, sizeof(own), offsetof(struct header, successor_version)) < 0)
        return err_set(why, -EBADF, "cannot write the state table: %s", strerror(errno));
    t = calloc(1, sizeof(*t));
    if (t == NULL)
        return err_set(why, -ENOMEM, "no memory");
    t->fd = fd;
    pthread_mutex_init(&t->lock, NULL);
    *out = t;
    return 0;
}

uint64_t state_table_first_id(const struct state_table *t)
{
    return t->first_id;
}

bool state_table_make_read_only(struct state_table *t)
{
    bool is_complete;

    pthread_mutex_lock(&t->lock);
    is_complete = t->header == NULL || !t->header->is_incomplete;
    if (is_complete)
        t->state = TABLE_READ_ONLY;
    pthread_mutex_unlock(&t->lock);
    return is_complete;
}

void state_table_close(struct state_table *t)
{
    if (t == NULL)
        return;
    if (t->header != NULL)
        (void)munmap(t->header, t->size);
    for (unsigned type = 0; type < N_STATE_TYPES; type++)
        buf_fini(&t->inherited[type]);
    pthread_mutex_destroy(&t->lock);
    free(t);
}
