/*
 * saved_locks.c - keeps a record of each holder in the state table. A hand-over adds the manager's
 * state. After a crash the holders belong to an ended term, as if their lease had been revoked.
 */
#include "fs/lock/internal.h"

#include <stdlib.h>

#include "fs/file/saved_files.h"

void holder_save_locked(struct locks *ls, struct holder *o)
{
    struct buf record = {0};

    if (ls->fs->state == NULL)
        return;
    buf_u64(&record, o->handle->id);
    buf_u64(&record, o->is.file);
    buf_u64(&record, o->is.whole.owner);
    buf_u8(&record, (uint8_t)o->is.whole.flags);
    buf_u64(&record, o->is.term);
    buf_u32(&record, (uint32_t)o->is.process);
    buf_u32(&record, (uint32_t)o->is.opener);
    lock_list_encode(&record, &o->ranges);
    state_put(ls->fs->state, &o->saved, STATE_HOLDER, &record);
}

bool locks_export(struct locks *ls, struct buf *out)
{
    bool has_retained;

    if (ls == NULL)
        return true;
    pthread_mutex_lock(&ls->mutex);
    has_retained = !list_empty(&ls->retained);
    pthread_mutex_unlock(&ls->mutex);
    if (!has_retained)
        lock_manager_export(ls->manager, out);
    return !has_retained;
}

struct restoring {
    struct locks *locks;
    struct open_table *opened;
};

static int restore_holder(void *arg, struct state_slot slot, struct cursor *record)
{
    const struct restoring *r = arg;
    struct handle *h = opened_handle(opened_find(r->opened, cursor_u64(record)));
    struct holder *o;
    int err;

    if (h == NULL)
        return -EBADMSG;
    o = malloc(sizeof(*o));
    if (o == NULL)
        return -ENOMEM;
    *o = (struct holder){.handle = h, .saved = slot, .is.whole.end = LOCK_EOF};
    o->is.file = cursor_u64(record);
    o->is.whole.owner = cursor_u64(record);
    o->is.whole.flags = cursor_u8(record);
    o->is.term = cursor_u64(record);
    o->is.process = (pid_t)cursor_u32(record);
    o->is.opener = (pid_t)cursor_u32(record);
    err = lock_list_decode(record, &o->ranges);
    o->is.strongest = lock_table_strongest(&o->ranges, &o->is.whole);
    list_insert(&r->locks->holders, &o->link);
    r->locks->n_holders++;
    return err;
}

int locks_restore(struct locks *ls, struct open_table *opened, struct span exported)
{
    int err;

    if (ls == NULL)
        return 0;
    err =
        state_restore(ls->fs->state, STATE_HOLDER, restore_holder, &(struct restoring){ls, opened});
    if (err < 0 || exported.len > 0)
        return err < 0 ? err : lock_manager_import(ls->manager, exported);
    ls->fs->fence.term = state_table_first_id(ls->fs->state);
    if (ls->n_holders > 0) /* the kernel does not say who has dirtied a page */
        files_fence_mappings(ls->fs);
    return 0;
}
