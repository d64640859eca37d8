/* sweeper.c - lists the ids that the database names, then the files, and removes the difference. */
#include "node/store/disk/sweeper.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "node/store/data_dir.h"
#include "node/store/disk/block_rows.h"
#include "node/store/disk/store_disk.h"

#define NOTE_NAME "swept"
#define NOTE_LEN 64
#define STEP_ROWS 1024u
#define STEP_REMOVALS 16u

enum phase { LIST_VALUES, LIST_PACKS, LIST_FILES, REMOVE, DONE };

struct sweeper {
    struct disk *disk;
    enum phase phase;
    struct rocks_iter *views[LIST_FILES]; /* by phase */
    uint64_t at;                          /* rows, parts or files that this phase has done */
    struct buf named, orphans;            /* ids, as u64 in host order */
    int scan_err;                         /* the first; after one, no file is removed */
    pthread_mutex_t lock;
    struct err denied; /* lock */
};

static const uint8_t first_pack = ROW_PACK, after_packs = ROW_PACK + 1;

static size_t n_ids(const struct buf *ids)
{
    return ids->len / sizeof(uint64_t);
}

static uint64_t id_at(const struct buf *ids, size_t i)
{
    return ((const uint64_t *)(const void *)ids->data)[i];
}

static void next_phase(struct sweeper *w)
{
    w->phase++;
    w->at = 0;
}

static void note_error(struct sweeper *w, int err)
{
    if (err == 0 || w->scan_err < 0)
        return;
    w->scan_err = err;
    log_event(EVENT_SWEEP_SKIPPED, "dir=%s error=%s", log_text(w->disk->dir),
              log_text(strerror(-err)));
}

/* --- the phases ------------------------------------------------------------------------------- */

static int add_named(struct sweeper *w, struct rocks_iter *it)
{
    struct where where = {.place = PLACE_FILE};
    struct cursor key = cursor_of(rocks_iter_key(it));
    int err;

    if (w->phase == LIST_PACKS) {
        (void)cursor_u8(&key);
        where.id = cursor_u64(&key);
        err = key.err;
    } else {
        err = where_decode(rocks_iter_value(it), &where, &(struct span){0});
    }
    if (err == 0 && where.place == PLACE_FILE)
        buf_add(&w->named, &where.id, sizeof(where.id));
    return err < 0 ? err : w->named.err;
}

static void list_rows(struct sweeper *w)
{
    struct rocks_iter *it = w->views[w->phase];

    if (w->at == 0)
        rocks_iter_seek(it, span_of(&first_pack, w->phase == LIST_PACKS ? 1 : 0));
    while (w->scan_err == 0 && rocks_iter_valid(it)) {
        note_error(w, add_named(w, it));
        rocks_iter_next(it);
        if (++w->at % STEP_ROWS == 0)
            return;
    }
    note_error(w, rocks_iter_err(it));
    rocks_iter_free(it);
    w->views[w->phase] = NULL;
    if (w->named.len > 0)
        qsort(w->named.data, n_ids(&w->named), sizeof(uint64_t), u64_cmp);
    next_phase(w);
}

static bool is_named(const struct sweeper *w, uint64_t id)
{
    return w->named.len > 0 &&
           bsearch(&id, w->named.data, n_ids(&w->named), sizeof(id), u64_cmp) != NULL;
}

/* A run as root leaves files that the usual user cannot read, although new writes succeed. */
static int check_access(struct sweeper *w, unsigned part)
{
    struct err denied = {0};
    char name[32];
    int err;

    (void)snprintf(name, sizeof(name), "values/%02x", part);
    err = data_dir_check_access(w->disk->dir, name, &denied);
    pthread_mutex_lock(&w->lock);
    w->denied = denied;
    pthread_mutex_unlock(&w->lock);
    return err;
}

static int list_files(struct sweeper *w)
{
    struct buf found = {0};
    int err = check_access(w, (unsigned)w->at);

    if (err < 0)
        return err;
    note_error(w, value_dir_survey(w->disk->values, (unsigned)w->at, &found));
    for (size_t i = 0; i < n_ids(&found) && w->scan_err == 0; i++) {
        uint64_t id = id_at(&found, i);

        if (!is_named(w, id))
            buf_add(&w->orphans, &id, sizeof(id));
    }
    note_error(w, w->orphans.err);
    buf_fini(&found);
    if (++w->at == VALUE_DIR_PARTS) {
        buf_fini(&w->named);
        next_phase(w);
    }
    return 0;
}

static int remove_orphans(struct sweeper *w, bool may_remove)
{
    while (w->scan_err == 0 && w->at < n_ids(&w->orphans)) {
        if (!may_remove || !w->disk->trusted)
            return -EAGAIN;
        value_dir_remove(w->disk->values, id_at(&w->orphans, w->at));
        if (++w->at % STEP_REMOVALS == 0)
            return 0;
    }
    if (w->at > 0)
        log_event(EVENT_SWEPT, "dir=%s files=%" PRIu64, log_text(w->disk->dir), w->at);
    buf_fini(&w->orphans);
    next_phase(w);
    return 0;
}

int disk_sweep(struct store *base, bool may_remove)
{
    struct sweeper *w = disk_of(base)->sweeper;
    int err = 0;

    if (w->phase < LIST_FILES)
        list_rows(w);
    else if (w->phase == LIST_FILES)
        err = list_files(w);
    else if (w->phase == REMOVE)
        err = remove_orphans(w, may_remove);
    return err < 0 ? err : w->phase != DONE;
}

int sweeper_access(struct sweeper *w, struct err *why)
{
    pthread_mutex_lock(&w->lock);
    *why = w->denied;
    pthread_mutex_unlock(&w->lock);
    return why->msg[0] != '\0' ? -EACCES : 0;
}

/* --- from one process to the next ------------------------------------------------------------- */

static void make_note(const struct disk *s, char out[NOTE_LEN])
{
    (void)snprintf(out, NOTE_LEN, "%" PRIu64 " %" PRIu64 " %u\n", value_dir_size(s->values),
                   rocks_sequence(s->rocks), geteuid());
}

/* Takes the size from the note. Returns whether nobody has opened the store since. */
static bool load_note(struct disk *s)
{
    char found[NOTE_LEN] = "", expected[NOTE_LEN];
    int fd = data_dir_fd(s->dir);

    if (fd >= 0) {
        (void)data_dir_read(fd, NOTE_NAME, found, sizeof(found));
        close(fd);
    }
    value_dir_assume_size(s->values, strtoull(found, NULL, 10));
    make_note(s, expected);
    return strcmp(found, expected) == 0;
}

void sweeper_save(const struct sweeper *w)
{
    char note[NOTE_LEN];
    int fd;

    if (w->phase != DONE || w->scan_err < 0 || value_dir_needs_sweep(w->disk->values))
        return;
    fd = data_dir_fd(w->disk->dir);
    if (fd < 0)
        return;
    make_note(w->disk, note);
    (void)data_dir_write(fd, NOTE_NAME, note); /* without it, the next start sweeps */
    close(fd);
}

int sweeper_new(struct disk *s, bool is_verified, struct sweeper **out)
{
    struct sweeper *w = calloc(1, sizeof(*w));

    if (w == NULL)
        return -ENOMEM;
    w->disk = s;
    pthread_mutex_init(&w->lock, NULL);
    if (value_dir_used(s->values) == 0 || (load_note(s) && is_verified)) {
        w->phase = DONE;
    } else {
        w->views[LIST_VALUES] = rocks_iter_new(s->rocks, ROCKS_META);
        w->views[LIST_PACKS] = rocks_iter_below(s->rocks, ROCKS_STATE, span_of(&after_packs, 1));
        if (w->views[LIST_VALUES] == NULL || w->views[LIST_PACKS] == NULL) {
            sweeper_free(w);
            return -ENOMEM;
        }
    }
    *out = w;
    return 0;
}

void sweeper_free(struct sweeper *w)
{
    if (w == NULL)
        return;
    rocks_iter_free(w->views[LIST_VALUES]);
    rocks_iter_free(w->views[LIST_PACKS]);
    buf_fini(&w->named);
    buf_fini(&w->orphans);
    pthread_mutex_destroy(&w->lock);
    free(w);
}
