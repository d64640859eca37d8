/* spill.c - appends contents to a temporary file (segment.h) and, once that is full, the next. */
#include "fs/file/spill.h"

#include <stdlib.h>

#include "common/base/minmax.h"
#include "common/io/segment.h"
#include "common/io/spool.h"
#include "fs/file/internal.h"

#define SEGMENT_LEN (4U << 20)
#define UNSPILLED_FACTOR 8U /* times the budget may stay in memory, if nothing can be moved */

struct spill {
    pthread_mutex_t move_lock; /* guards the next; taken before a file's */
    struct segment *segment;   /* or NULL */
    atomic_bool lacks_room;    /* the last copy has failed */

    atomic_size_t memory; /* the sum of the files' shares */
    pthread_mutex_t lock; /* guards the list; taken after a file's */
    struct list files;    /* that have a share, oldest first */
};

struct spill *spill_new(void)
{
    struct spill *s = calloc(1, sizeof(*s));

    if (s != NULL) {
        pthread_mutex_init(&s->move_lock, NULL);
        pthread_mutex_init(&s->lock, NULL);
        list_init(&s->files);
    }
    return s;
}

void spill_free(struct spill *s)
{
    if (s == NULL)
        return;
    segment_close(s->segment);
    pthread_mutex_destroy(&s->lock);
    pthread_mutex_destroy(&s->move_lock);
    free(s);
}

/* --- accounting --- */

/* A patched value does not count: write-behind limits it, and replaces it once it is stored. */
static size_t resident_len(const struct pinned *p)
{
    struct value bytes;

    return pinned_bytes(p, &bytes) && bytes.blob != NULL && !bytes.blob->mapped ? bytes.len : 0;
}

size_t spill_share_locked(const struct file *f)
{
    size_t len = resident_len(f->base.pinned);

    for (struct list *l = f->preimages.next; l != &f->preimages; l = l->next)
        len += resident_len(container_of(l, struct preimage, link)->base.pinned);
    return len;
}

void spill_update_locked(struct file *f)
{
    struct spill *s = f->fs->spill;
    size_t share = spill_share_locked(f);

    if ((share > 0) != (f->resident.len > 0)) {
        pthread_mutex_lock(&s->lock);
        list_remove(&f->resident.link);
        if (share > 0) {
            f->resident.id = f->entry.inode->id;
            list_insert(&s->files, &f->resident.link);
        }
        pthread_mutex_unlock(&s->lock);
    }
    s->memory += share - f->resident.len;
    f->resident.len = share;
}

static bool exceeds(const struct spill *s, unsigned n_budgets)
{
    return s->memory > n_budgets * memory_budget(MEMORY_OPEN_CONTENTS);
}

bool spill_may_copy_base_locked(const struct file *f)
{
    return resident_len(f->base.pinned) > 0 && !exceeds(f->fs->spill, 2);
}

/* --- moving --- */

static int begin_segment(struct spill *s, size_t len)
{
    struct segment *fresh;
    int err = segment_new(len, &fresh);

    if (err < 0)
        return err;
    segment_close(s->segment);
    s->segment = fresh;
    return 0;
}

/* Returns a copy in a temporary file, or NULL. */
static struct pinned *copy_to_disk(struct spill *s, const struct pinned *p)
{
    struct value bytes, on_disk;
    struct pinned *copy;

    (void)pinned_bytes(p, &bytes);
    if (segment_room(s->segment) < bytes.len &&
        begin_segment(s, (size_t)max_u64(bytes.len, SEGMENT_LEN)) < 0)
        return NULL;
    if (segment_add(s->segment, value_span(bytes), &on_disk) < 0)
        return NULL;
    copy = pinned_of_value(on_disk);
    value_fini(&on_disk);
    return copy;
}

static struct pinned *find_resident_locked(const struct file *f)
{
    for (struct list *l = f->preimages.next; l != &f->preimages; l = l->next) {
        struct pinned *p = container_of(l, struct preimage, link)->base.pinned;

        if (resident_len(p) > 0)
            return p;
    }
    return resident_len(f->base.pinned) > 0 ? f->base.pinned : NULL;
}

static void replace(struct base *base, struct pinned *old, struct pinned *copy)
{
    if (base->pinned != old)
        return;
    base->pinned = pinned_ref(copy);
    pinned_unref(old);
}

/* Moves one version of the file. False: it stays in memory. */
static bool move_version(struct spill *s, struct file *f)
{
    struct pinned *old, *copy;

    file_lock(f);
    old = pinned_ref(find_resident_locked(f));
    file_unlock(f);
    if (old == NULL)
        return true;
    copy = copy_to_disk(s, old);
    s->lacks_room = copy == NULL;
    if (copy != NULL) {
        file_lock(f);
        replace(&f->base, old, copy);
        for (struct list *l = f->preimages.next; l != &f->preimages; l = l->next)
            replace(&container_of(l, struct preimage, link)->base, old, copy);
        spill_update_locked(f);
        file_unlock(f);
    }
    pinned_unref(old);
    pinned_unref(copy);
    return copy != NULL;
}

/* False if there is nothing to move, or no room. A file that is being freed counts as nothing. */
static bool move_oldest(struct fs *fs)
{
    struct spill *s = fs->spill;
    struct inode *in;
    struct file *f;
    uint64_t id = 0;
    bool is_moved;

    pthread_mutex_lock(&s->lock);
    if (!list_empty(&s->files)) {
        struct list *oldest = s->files.next;

        id = container_of(oldest, struct file, resident.link)->resident.id;
        list_remove(oldest);
        list_insert(&s->files, oldest); /* so that no file can block the others */
    }
    pthread_mutex_unlock(&s->lock);
    in = id != 0 ? inode_peek(fs->inodes, id) : NULL;
    f = in != NULL ? inode_file(fs->inodes, in) : NULL;
    is_moved = f != NULL && move_version(s, f);
    file_put(fs, f);
    inode_put(fs->inodes, in);
    return is_moved;
}

void spill_excess(struct fs *fs)
{
    struct spill *s = fs->spill;

    for (bool goes_on = true; goes_on && exceeds(s, 1);) {
        pthread_mutex_lock(&s->move_lock);
        goes_on = exceeds(s, 1) && move_oldest(fs);
        pthread_mutex_unlock(&s->move_lock);
    }
}

int spill_admit(struct caller *who, struct file *f, bool will_read)
{
    bool keeps_contents;

    spill_excess(f->fs);
    /* Files that are being freed are still charged, but that is no reason to refuse a call. */
    if (!f->fs->spill->lacks_room || !exceeds(f->fs->spill, UNSPILLED_FACTOR))
        return 0;
    file_lock(f);
    keeps_contents = (will_read || file_users_locked(f).n_readers > 0) &&
                     inode_attrs(f->fs->inodes, f->entry.inode).meta.size <= CHUNK_SIZE;
    file_unlock(f);
    if (!keeps_contents)
        return 0;
    return err_set(&who->why, -ENOMEM, "open files fill the memory, and %s has no room on a disk",
                   spool_get_dir());
}
