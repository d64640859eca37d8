/*
 * stage.c - moves dirty data from memory to the replicas ahead of its commit. Several stages run at
 * once while the program writes on. One that fails loses nothing: its data is still in memory.
 */
#include "fs/file/internal.h"

#include <assert.h>
#include <stdlib.h>

#include "common/base/transition.h"

#define FOLD_EVERY 256u /* stages; each leaves a pinned value whose lease must be renewed */

enum stage_state { STAGE_PREPARED, STAGE_SENT, STAGE_FAILED };

static const unsigned transitions[] = {
    [STAGE_PREPARED] = TO(STAGE_SENT),
    [STAGE_SENT] = TO(STAGE_FAILED),
    [STAGE_FAILED] = TO(STAGE_PREPARED),
};

struct stage {
    struct file *file;   /* referenced while SENT */
    struct batch *batch; /* NULL: dropped meanwhile */
    struct list link;    /* in file->stages */
    struct stage *next;  /* in a chain for stages_send() */
    enum stage_state state;
    struct unstaged data;
    struct buf key;
    struct stage_args args;
    int err;
    struct err why;
};

static struct stage *stage_of(struct list *link)
{
    return container_of(link, struct stage, link);
}

static void stage_free(struct stage *s)
{
    list_remove(&s->link);
    extents_fini(&s->data.extents);
    buf_fini(&s->key);
    free(s);
}

/* Includes what was staged before, whose blocks are shared, so one pinned value replaces many. */
static void fold(struct stage *s)
{
    const struct extents *all = &s->batch->extents;
    struct value bytes;

    for (size_t i = 0; i < all->n; i++) {
        if (!pinned_bytes(all->at[i].source, &bytes) &&
            extents_put(&s->data.extents, all->at[i]) < 0)
            break;
    }
}

int stage_add_locked(struct fs *fs, struct file *f, struct batch *b)
{
    struct stage *s = malloc(sizeof(*s));
    const struct extents *map;

    if (s == NULL)
        return -ENOMEM;
    *s = (struct stage){.file = f, .batch = b};
    list_insert(&f->stages, &s->link);
    if (inode_last_key(fs->inodes, f->entry.inode, &s->key) < 0) {
        stage_free(s);
        return -ENOMEM;
    }
    s->args.stripe = batch_unstaged_stripe(b);
    s->data = batch_take_unstaged(b);
    if (b->n_stages % FOLD_EVERY == 0)
        fold(s);
    map = &s->data.extents;
    s->args.key = buf_span(&s->key);
    s->args.exempt = true; /* file_check_room() has admitted it */
    s->args.patch = (struct patch){.size = map->n > 0 ? extent_end(&map->at[map->n - 1]) : 0,
                                   .extents = map->at,
                                   .n_extents = map->n};
    return 0;
}

static void on_staged(void *arg, struct stage_result *res)
{
    struct stage *s = arg;
    struct file *f = s->file;
    struct fs *fs = f->fs;
    struct batch *b;
    int err = res->err;

    file_lock(f);
    b = s->batch;
    if (b != NULL && err == 0)
        err = extents_redirect(&b->extents, &s->data.extents, res->pinned);
    if (b != NULL && err == 0)
        b->memory -= s->data.memory;
    if (b != NULL && err < 0) {
        TRANSITION(transitions, s->state, STAGE_FAILED);
        s->err = err;
        s->why = res->why;
    } else {
        stage_free(s);
    }
    writeback_update_locked(fs, f);
    pthread_cond_broadcast(&f->changed);
    if (f->state == FILE_DRAINING && b == f->batches[0])
        commit_resume_locked(f, err, &res->why);
    file_unlock(f);
    file_put(fs, f);
}

static struct stage *find_locked(const struct file *f, enum stage_state state)
{
    for (struct list *l = f->stages.next; l != &f->stages; l = l->next) {
        if (stage_of(l)->state == state)
            return stage_of(l);
    }
    return NULL;
}

bool stages_are_prepared_locked(const struct file *f)
{
    return find_locked(f, STAGE_PREPARED) != NULL;
}

struct stage *stages_take_prepared_locked(struct file *f)
{
    struct stage *chain = NULL;

    for (struct list *l = f->stages.prev; l != &f->stages; l = l->prev) {
        struct stage *s = stage_of(l);

        if (s->state != STAGE_PREPARED)
            continue;
        TRANSITION(transitions, s->state, STAGE_SENT);
        file_ref(f->fs, f);
        s->next = chain;
        chain = s;
    }
    return chain;
}

void stages_send(struct stage *chain)
{
    for (struct stage *s = chain, *next; s != NULL; s = next) {
        int err;

        next = s->next;
        err = cluster_stage_async(s->file->fs->cluster, &s->args, on_staged, s);
        if (err < 0)
            on_staged(s, &(struct stage_result){.err = err});
    }
}

size_t stages_memory_locked(const struct file *f, const struct batch *b)
{
    size_t memory = 0;

    for (struct list *l = f->stages.next; l != &f->stages; l = l->next)
        memory += stage_of(l)->batch == b ? stage_of(l)->data.memory : 0;
    return memory;
}

int stages_start_all_locked(struct file *f)
{
    int err = 0;

    assert(f->commit == NULL);
    for (unsigned i = 0; err == 0 && i < f->n_batches; i++) {
        if (f->batches[i]->unstaged.memory > 0)
            err = stage_add_locked(f->fs, f, f->batches[i]);
    }
    for (struct stage *s; (s = find_locked(f, STAGE_FAILED)) != NULL;)
        TRANSITION(transitions, s->state, STAGE_PREPARED);
    return err;
}

bool stages_active_locked(const struct file *f, const struct batch *b)
{
    for (struct list *l = f->stages.next; l != &f->stages; l = l->next) {
        if (stage_of(l)->state != STAGE_FAILED && (b == NULL || stage_of(l)->batch == b))
            return true;
    }
    return false;
}

int stages_error_locked(const struct file *f, struct err *why)
{
    const struct stage *s = find_locked(f, STAGE_FAILED);

    if (s == NULL)
        return 0;
    *why = s->why;
    return s->err;
}

void stages_cancel_locked(struct file *f, const struct batch *b)
{
    for (struct list *l = f->stages.next, *next; l != &f->stages; l = next) {
        struct stage *s = stage_of(l);

        next = l->next;
        if (s->batch == b && s->state == STAGE_SENT)
            s->batch = NULL;
        else if (s->batch == b)
            stage_free(s);
    }
}
