/*
 * preimages.c - keeps an overwritten version for the readers that have opened it.
 *
 * The file's base always advances. But all handles of one inode of the kernel share its pages, so
 * an inode with only read-only handles gets a *pre-image*: it shows the old base instead of the
 * view, and the name leads to a proxy (proxy.h). A pre-image is never dirty and never advances. It
 * can only end.
 */
#include "fs/file/internal.h"

#include <elf.h>
#include <stdlib.h>

static struct preimage *preimage_at(struct list *link)
{
    return container_of(link, struct preimage, link);
}

struct preimage *preimage_of_locked(const struct file *f, const struct inode *in)
{
    for (struct list *l = f->preimages.next; l != &f->preimages; l = l->next) {
        if (preimage_at(l)->inode == in)
            return preimage_at(l);
    }
    return NULL;
}

struct preimage *preimage_add_locked(struct file *f, struct inode *in, const struct base *base)
{
    struct preimage *p = malloc(sizeof(*p));

    if (p == NULL)
        return NULL;
    *p = (struct preimage){.inode = in, .base = {base->found, pinned_ref(base->pinned)}};
    f->fs->base_memory += pinned_memory(p->base.pinned);
    list_insert(&f->preimages, &p->link);
    spill_update_locked(f);
    kernel_set_preimage(f->fs->inodes, in, true);
    f->fs->n_pins_taken++;
    return p;
}

void preimage_free_locked(struct file *f, struct preimage *p)
{
    list_remove(&p->link);
    spill_update_locked(f);
    state_drop(f->fs->state, &p->saved);
    read_cache_evict(f->fs->read_cache, f);
    f->fs->base_memory -= pinned_memory(p->base.pinned);
    pinned_unref(p->base.pinned);
    free(p);
}

/* A new generation is a truncating overwrite. In format 1 every write looks like that. */
static bool is_overwrite_locked(const struct file *f, const struct found *found)
{
    const struct meta *have = &f->base.found.meta;

    return base_is_behind_locked(f, found) && found->meta.generation != have->generation &&
           have->size > 0 && f->n_batches == 0 && !f->is_base_passed;
}

/* Descriptors that were opened since that overwrite must never show the base. */
void preimages_note_clean_locked(struct file *f)
{
    struct found now = inode_attrs(f->fs->inodes, f->entry.inode);

    f->is_base_passed |= is_overwrite_locked(f, &now);
}

int preimages_take_locked(struct file *f, const struct found *found)
{
    const struct inode *last = NULL;

    if (!is_overwrite_locked(f, found))
        return 0;
    for (struct list *l = f->handles.next; l != &f->handles; l = l->next) {
        struct inode *in = handle_inode(container_of(l, struct handle, file_link));
        bool is_known = in == last; /* a file may have thousands of handles */
        struct preimage *p;

        last = in;
        if (is_known || preimage_of_locked(f, in) != NULL || !preimage_is_needed_locked(f, in))
            continue;
        if ((p = preimage_add_locked(f, in, &f->base)) == NULL)
            return -ENOMEM;
        preimage_save_locked(f, p);
    }
    return 0;
}

void preimages_take_known_locked(struct file *f)
{
    struct found now = inode_attrs(f->fs->inodes, f->entry.inode);

    (void)preimages_take_locked(f, &now); /* the base does not advance before that succeeds */
}

void preimage_end_locked(struct file *f, struct inode *in)
{
    struct preimage *p = preimage_of_locked(f, in);

    if (p == NULL)
        return;
    preimage_free_locked(f, p);
    kernel_set_preimage(f->fs->inodes, in, false);
    inode_track(f->fs->inodes, f->entry.inode);
}

/* 1 if the pre-image is a program or library. A library is opened like any other file. */
static int preimage_has_code(struct caller *who, struct file *f, struct inode *in)
{
    struct handle reader = {.file = f, .proxy = in != f->entry.inode ? in : NULL};
    struct value magic = {0};
    int err = file_read(who, &reader, 0, SELFMAG, &magic);
    bool is_elf = err == 0 && span_eq(value_span(magic), span_str(ELFMAG));

    value_fini(&magic);
    return err == 0 || err == -ESTALE || read_error_is_of_value(err) ? is_elf : err;
}

/* Code that is running would crash if its pages changed, and no lock orders its page faults. */
int preimage_end_for_lock(struct caller *who, struct file *f, struct inode *in, enum lock_role role)
{
    int keeps =
        role == COMPANION_FILE && file_has_preimage(f, in) ? preimage_has_code(who, f, in) : 0;

    if (keeps != 0)
        return keeps < 0 ? keeps : 0;
    file_lock(f);
    preimage_end_locked(f, in);
    file_unlock(f);
    return 0;
}

bool preimage_is_needed_locked(const struct file *f, const struct inode *in)
{
    struct users users = inode_users_locked(f, in);
    bool follows = writeback_overwrite_mode(f->fs->writeback) == OVERWRITE_FOLLOW;

    return users.n_writers == 0 && (follows ? users.n_programs : users.n_plain) > 0;
}

void preimages_review_locked(struct file *f)
{
    for (struct list *l = f->preimages.next, *next; l != &f->preimages; l = next) {
        next = l->next;
        if (!preimage_is_needed_locked(f, preimage_at(l)->inode))
            preimage_end_locked(f, preimage_at(l)->inode);
    }
}

bool preimages_may_follow_locked(const struct file *f)
{
    struct found now = inode_attrs(f->fs->inodes, f->entry.inode);

    return !inode_is_gone(f->entry.inode) && !is_overwrite_locked(f, &now);
}

struct meta inode_meta_locked(const struct file *f, const struct inode *in)
{
    const struct preimage *p = preimage_of_locked(f, in);
    struct meta m = file_meta_locked(f);

    if (p != NULL) {
        m.size = p->base.found.meta.size;
        m.hole_len = p->base.found.meta.hole_len;
        m.mtime_ns = p->base.found.meta.mtime_ns;
    }
    return m;
}

struct meta file_shown_meta(struct file *f, const struct inode *in)
{
    struct meta m;

    file_lock(f);
    m = inode_meta_locked(f, in);
    file_unlock(f);
    return m;
}

bool file_has_preimage(struct file *f, const struct inode *in)
{
    bool is;

    file_lock(f);
    preimages_take_known_locked(f);
    is = preimage_of_locked(f, in) != NULL;
    file_unlock(f);
    return is;
}
