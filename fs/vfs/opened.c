/* opened.c - the table of open files and directories, and their records in the state table. */
#include "fs/vfs/opened.h"

#include <assert.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/host/budgets.h"
#include "fs/file/saved_files.h"
#include "fs/vfs/saved_listing.h"

#define CONTROL_RESERVE 64U /* opens beyond the limit, so that .kvfs stays readable */
#define REFUSAL_LOG_PAUSE_US 60000000U

enum opened_kind {
    OPENED_DIR,
    OPENED_CONTROL_DIR,
    OPENED_SNAPSHOT_DIR,
    OPENED_TEXT,
    OPENED_SNAPSHOT_FILE,
    OPENED_HANDLE, /* which has a record of its own */
};

enum listing_state {
    LISTING_UNREAD,
    LISTING_LIVE,
    LISTING_INHERITED, /* the previous worker has read it, and its offsets refer to `inherited` */
    LISTING_LOST,
};

struct opened {
    struct open_table *table;
    struct hash_link link;
    struct list text_link;
    uint64_t id, ino;
    enum opened_kind kind;
    union {
        struct handle *handle;
        struct dir_handle *dir;
        struct snapfs_dir *snapshot_dir; /* NULL until a successor needs it, as is the next */
        _Atomic(struct snapfs_file *) snapshot_file;
        struct value text; /* empty: it is lost */
    };
    _Atomic enum listing_state listing; /* the kernel serializes the reads of one directory */
    struct saved_listing inherited;
    struct state_slot saved;
};

struct open_table {
    struct fs *fs;
    struct control *control;
    _Atomic uint64_t next_id;
    pthread_mutex_t lock; /* guards all below; innermost */
    struct hash_table by_id;
    struct list texts;     /* oldest first */
    uint64_t log_again_us; /* no refusal is logged before this */
};

static struct opened *opened_at(struct hash_link *link)
{
    return link != NULL ? container_of(link, struct opened, link) : NULL;
}

static struct snapfs *snapfs_of(const struct opened *o)
{
    return control_snapshots(o->table->control);
}

/* --- opening and closing --- */

static struct opened *opened_new(struct open_table *t, uint64_t ino, enum opened_kind kind)
{
    struct opened *o = calloc(1, sizeof(*o));

    if (o != NULL) {
        o->table = t;
        o->id = t->next_id++;
        o->ino = ino;
        o->kind = kind;
    }
    return o;
}

static void opened_free(struct opened *o)
{
    if (o->kind == OPENED_DIR && o->dir != NULL)
        fs_releasedir(o->table->fs, o->dir);
    else if (o->kind == OPENED_SNAPSHOT_DIR && o->snapshot_dir != NULL)
        snapfs_releasedir(o->snapshot_dir);
    else if (o->kind == OPENED_SNAPSHOT_FILE && o->snapshot_file != NULL)
        snapfs_release(o->snapshot_file);
    else if (o->kind == OPENED_TEXT)
        value_fini(&o->text);
    saved_listing_fini(&o->inherited);
    free(o);
}

static void save(struct opened *o, struct span contents)
{
    struct buf record = {0};

    if (o->table->fs->state == NULL || o->kind == OPENED_HANDLE)
        return;
    buf_u64(&record, o->id);
    buf_u64(&record, o->ino);
    buf_u8(&record, (uint8_t)o->kind);
    buf_u8(&record, (uint8_t)o->listing);
    buf_add_span(&record, contents);
    state_put(o->table->fs->state, &o->saved, STATE_OPENED, &record);
}

/* Enters o into its table, or frees it if opening it has failed with err. Returns err. */
static int finish_open(struct opened *o, int err)
{
    struct open_table *t = o->table;

    if (err < 0) {
        opened_free(o);
        return err;
    }
    save(o, (struct span){0});
    pthread_mutex_lock(&t->lock);
    hash_table_add(&t->by_id, &o->link, o->id);
    if (o->kind == OPENED_TEXT)
        list_insert(&t->texts, &o->text_link);
    pthread_mutex_unlock(&t->lock);
    return 0;
}

int open_table_admit(struct open_table *t, uint64_t ino)
{
    uint64_t reserve = control_has(ino) && !snapfs_has(ino) ? CONTROL_RESERVE : 0;
    uint64_t limit = memory_budget(MEMORY_N_OPEN);
    bool is_full, logs;

    pthread_mutex_lock(&t->lock);
    is_full = t->by_id.n >= limit + reserve;
    logs = is_full && clock_now_us() >= t->log_again_us;
    if (logs)
        t->log_again_us = clock_now_us() + REFUSAL_LOG_PAUSE_US;
    pthread_mutex_unlock(&t->lock);
    if (logs)
        log_event(EVENT_TOO_MANY_OPEN_FILES, "limit=%" PRIu64 " effect=\"open fails with ENFILE\"",
                  limit);
    return is_full ? -ENFILE : 0;
}

int opened_add_handle(struct open_table *t, struct handle *h)
{
    struct opened *o = opened_new(t, 0, OPENED_HANDLE);

    if (o == NULL)
        return -ENOMEM;
    o->handle = h;
    if (h->id != 0) /* it was restored */
        o->id = h->id;
    h->id = o->id;
    handle_save(h);
    return finish_open(o, 0);
}

int opened_add_control(struct open_table *t, struct caller *who, uint64_t ino, int flags,
                       uint64_t *id)
{
    struct opened *o = opened_new(t, ino, snapfs_has(ino) ? OPENED_SNAPSHOT_FILE : OPENED_TEXT);
    struct snapfs_file *f = NULL;
    struct buf text = {0};
    int err;

    if (o == NULL)
        return -ENOMEM;
    if (o->kind == OPENED_SNAPSHOT_FILE) {
        err = snapfs_open(snapfs_of(o), who, ino, flags, &f);
        o->snapshot_file = f;
    } else {
        err = control_open(t->control, who, ino, flags, &text);
        if (err == 0)
            err = value_copy(buf_span(&text), &o->text);
        buf_fini(&text);
    }
    *id = o->id;
    return finish_open(o, err);
}

int opened_add_dir(struct open_table *t, struct caller *who, uint64_t ino, int flags, uint64_t *id)
{
    struct opened *o = opened_new(t, ino, OPENED_DIR);
    int err;

    if (o == NULL)
        return -ENOMEM;
    if (snapfs_has(ino)) {
        o->kind = OPENED_SNAPSHOT_DIR;
        err = snapfs_opendir(snapfs_of(o), who, ino, &o->snapshot_dir);
    } else if (control_has(ino)) {
        o->kind = OPENED_CONTROL_DIR;
        err = control_opendir(t->control, who, ino, flags);
    } else {
        err = fs_opendir(t->fs, who, ino, &o->dir);
    }
    *id = o->id;
    return finish_open(o, err);
}

struct opened *opened_find(struct open_table *t, uint64_t id)
{
    struct opened *o;

    pthread_mutex_lock(&t->lock);
    o = opened_at(hash_table_find(&t->by_id, id, NULL));
    pthread_mutex_unlock(&t->lock);
    return o;
}

void opened_remove(struct opened *o)
{
    if (o == NULL)
        return;
    pthread_mutex_lock(&o->table->lock);
    hash_table_remove(&o->table->by_id, &o->link);
    if (o->kind == OPENED_TEXT)
        list_remove(&o->text_link);
    pthread_mutex_unlock(&o->table->lock);
    state_drop(o->table->fs->state, &o->saved);
    opened_free(o);
}

uint64_t open_table_idle_mark(struct open_table *t)
{
    uint64_t mark;

    pthread_mutex_lock(&t->lock);
    mark = hash_table_next(&t->by_id, NULL) == NULL ? t->next_id : 0;
    pthread_mutex_unlock(&t->lock);
    return mark;
}

/* --- reading --- */

struct handle *opened_handle(const struct opened *o)
{
    return o != NULL && o->kind == OPENED_HANDLE ? o->handle : NULL;
}

struct dir_handle *opened_dir(const struct opened *o)
{
    assert(o->kind == OPENED_DIR);
    return o->dir;
}

int opened_snapshot_file(struct opened *o, struct caller *who, struct snapfs_file **out)
{
    assert(o->kind == OPENED_SNAPSHOT_FILE);
    if (o->snapshot_file == NULL) {
        struct snapfs_file *none = NULL, *f;
        int err = snapfs_open(snapfs_of(o), who, o->ino, O_RDONLY, &f);

        if (err < 0)
            return err;
        if (!atomic_compare_exchange_strong(&o->snapshot_file, &none, f))
            snapfs_release(f); /* another thread was first */
    }
    *out = o->snapshot_file;
    return 0;
}

size_t opened_text_len(struct open_table *t, uint64_t ino)
{
    size_t len = 0;

    pthread_mutex_lock(&t->lock);
    for (struct list *l = t->texts.prev; l != &t->texts && len == 0; l = l->prev) {
        const struct opened *o = container_of(l, struct opened, text_link);

        len = o->ino == ino ? o->text.len : 0;
    }
    pthread_mutex_unlock(&t->lock);
    return len;
}

int opened_read_control(struct opened *o, struct caller *who, uint64_t off, size_t len,
                        struct value *out)
{
    if (o->kind == OPENED_SNAPSHOT_FILE) {
        struct snapfs_file *f;
        int err = opened_snapshot_file(o, who, &f);

        return err < 0 ? err : snapfs_read(f, who, off, len, out);
    }
    if (o->text.len == 0)
        return -ESTALE;
    off = min_u64(off, o->text.len);
    *out = value_slice(o->text, off, min_u64(len, o->text.len - off));
    return 0;
}

static int read_live_dir(struct opened *o, struct caller *who, uint64_t off, bool may_wait,
                         struct fs_dirent *out)
{
    int err = 0;

    if (o->kind == OPENED_DIR)
        return fs_readdir(o->table->fs, who, o->dir, off, may_wait, out);
    if (o->kind == OPENED_CONTROL_DIR)
        return control_readdir(o->table->control, o->ino, off, out);
    if (o->snapshot_dir == NULL)
        err = snapfs_opendir(snapfs_of(o), who, o->ino, &o->snapshot_dir);
    return err < 0 ? err : snapfs_readdir(o->snapshot_dir, off, out);
}

int opened_readdir(struct opened *o, struct caller *who, uint64_t off, bool may_wait,
                   struct fs_dirent *out)
{
    int got;

    if (off > 0 && o->listing == LISTING_LOST)
        return -ESTALE;
    if (off > 0 && o->listing == LISTING_INHERITED)
        return saved_listing_read(&o->inherited, off, out);
    got = read_live_dir(o, who, off, may_wait, out);
    if (off == 0 || o->listing == LISTING_UNREAD) {
        saved_listing_fini(&o->inherited);
        o->listing = got >= 0 ? LISTING_LIVE : LISTING_UNREAD;
    }
    return got;
}

int opened_remember(struct opened *o, struct caller *who, uint64_t off, struct fs_entry *out)
{
    if (o->listing != LISTING_LIVE || o->kind == OPENED_CONTROL_DIR)
        return LOOK_AGAIN;
    return o->kind == OPENED_DIR ? fs_readdir_remember(o->table->fs, who, o->dir, out)
                                 : snapfs_readdir_remember(snapfs_of(o), o->snapshot_dir, off, out);
}

/* --- from one worker to the next --- */

static int blame_listing(const struct opened *o, struct err *why)
{
    struct inode_table *inodes = o->table->fs->inodes;
    struct inode *in = inode_get(inodes, o->ino);
    struct buf path = {0};

    buf_u8(&path, '/');
    if (in != NULL)
        (void)inode_last_key(inodes, in, &path);
    err_set(why, -EBUSY, "directory %s: it is being listed", log_quote(path.data, path.len));
    buf_fini(&path);
    inode_put(inodes, in);
    return -EBUSY;
}

/* Starts after ".", since reading at offset 0 would list the directory again. */
static int save_listing(struct opened *o, struct caller *who)
{
    struct fs_dirent e = {.next_off = 1};
    struct buf entries = {0};
    int err;

    while ((err = opened_readdir(o, who, e.next_off, false, &e)) > 0)
        saved_listing_append(&entries, &e);
    err = err < 0 ? blame_listing(o, &who->why) : entries.err;
    if (err == 0)
        save(o, buf_span(&entries));
    buf_fini(&entries);
    return err;
}

int open_table_hand_over(struct open_table *t, struct caller *who)
{
    int err = 0;

    for (struct hash_link *l = NULL; err == 0 && (l = hash_table_next(&t->by_id, l)) != NULL;) {
        struct opened *o = opened_at(l);

        if (o->listing == LISTING_LIVE || o->listing == LISTING_INHERITED)
            err = save_listing(o, who);
        else
            save(o, o->kind == OPENED_TEXT ? value_span(o->text) : (struct span){0});
    }
    return err;
}

struct restoring {
    struct open_table *table;
    enum restart_cause after;
};

static int restore_contents(struct opened *o, struct cursor *record)
{
    unsigned listing = cursor_u8(record);
    struct span contents = cursor_bytes(record, cursor_left(record));

    if (o->kind == OPENED_TEXT)
        return value_copy(contents, &o->text);
    if (listing == LISTING_UNREAD || listing == LISTING_LOST) {
        o->listing = listing;
        return 0;
    }
    o->listing = LISTING_INHERITED;
    return saved_listing_load(&o->inherited, contents);
}

static int restore_one(void *arg, struct state_slot slot, struct cursor *record)
{
    const struct restoring *r = arg;
    uint64_t id = cursor_u64(record), ino = cursor_u64(record);
    unsigned kind = cursor_u8(record);
    struct opened *o;
    int err;

    if (kind >= OPENED_HANDLE)
        return -EBADMSG;
    o = opened_new(r->table, ino, kind);
    if (o == NULL)
        return -ENOMEM;
    o->id = id;
    o->saved = slot;
    o->listing = LISTING_LOST;
    err = kind == OPENED_DIR ? fs_reopendir(r->table->fs, 0, ino, &o->dir) : 0;
    if (err == 0 && r->after == AFTER_HAND_OVER)
        err = restore_contents(o, record);
    return finish_open(o, err);
}

int open_table_restore(struct open_table *t, enum restart_cause after)
{
    struct list *handles = &t->fs->open_files;
    int err;

    t->next_id = state_table_first_id(t->fs->state);
    err = state_restore(t->fs->state, STATE_OPENED, restore_one, &(struct restoring){t, after});
    for (struct list *l = handles->next; err == 0 && l != handles; l = l->next)
        err = opened_add_handle(t, container_of(l, struct handle, link));
    return err;
}

/* --- lifetime --- */

struct open_table *open_table_new(struct fs *fs, struct control *control)
{
    struct open_table *t = malloc(sizeof(*t));

    if (t != NULL) {
        *t = (struct open_table){.fs = fs, .control = control, .next_id = 1};
        pthread_mutex_init(&t->lock, NULL);
        list_init(&t->texts);
    }
    return t;
}

void open_table_free(struct open_table *t)
{
    if (t == NULL)
        return;
    for (struct hash_link *l = hash_table_next(&t->by_id, NULL), *next; l != NULL; l = next) {
        next = hash_table_next(&t->by_id, l);
        opened_free(opened_at(l));
    }
    hash_table_fini(&t->by_id);
    pthread_mutex_destroy(&t->lock);
    free(t);
}
