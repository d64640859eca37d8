/*
 * old_paths.c - one mount renames a directory, and another then uses the old path of a file in it.
 *
 * Other operations avoid a path while the caches may lead it into a moved directory. These check
 * that a call which begins after the rename has returned does not reach the file
 * (docs/guide/mount.md, Renaming), even if the change feed or the name's revocation is late.
 */
#include "tests/whole/trees/tree.h"

#define STALL_MAX_US (5 * VT_S)

/* Returns the place of a file below the root's entries, with its path in the actor's caches. */
static unsigned provide_file(struct tree *t)
{
    unsigned dir = draw_place(t, FOR_DIRECTORY | TAKEN);
    unsigned file = child_of(dir, (unsigned)draw_between(0, N_NAMES - 1));

    if (file == NOWHERE)
        return NOWHERE;
    if (item_at(t, dir) == NULL)
        make_name(t, dir, S_IFDIR | 0777);
    if (is_a(item_at(t, dir), S_IFDIR) && item_at(t, file) == NULL)
        make_name(t, file, S_IFREG | 0660);
    if (t->state != TREE_ACTIVE || !is_a(item_at(t, file), S_IFREG))
        return NOWHERE;
    list_place(t, dir);
    stat_place(t, file);
    return file;
}

/* Has the rival rename the directory, and perhaps make a new one. False: it has not moved. */
static bool move_away(struct tree *t, unsigned dir)
{
    struct actor *user = t->actor;
    unsigned to = draw_place(t, FOR_DIRECTORY | VACANT);
    bool has_moved;

    act_as(t, t->rival);
    rename_place(t, dir, to, 0);
    has_moved = item_at(t, dir) == NULL;
    act_as(t, t->rival);
    if (has_moved && chance(500))
        make_name(t, dir, S_IFDIR | 0777);
    act_as(t, user);
    return has_moved && t->state == TREE_ACTIVE;
}

static int open_and_close(struct task *task, const char *path)
{
    struct open_file *f;
    int err = sys_open(task, path, chance(500) ? O_WRONLY : O_RDONLY, &f);

    if (err == 0)
        (void)sys_close(f, false);
    return err;
}

/* A new process calls, since the mount suspects an older one of having stalled during the move. */
static void miss_file(struct tree *t, unsigned file)
{
    struct actor *user = t->actor;
    struct actor newcomer = {program_new(session_of(t)), .process = user->process};
    struct key path = path_at(t, file), key = key_at(t, file);
    int err;

    t->actor = &newcomer;
    begin_look(t, file);
    if (chance(500))
        err = CALL(t, DELETES, unlink_within(t, file), "unlinkat %s", key.text);
    else if (chance(300))
        err = CALL(t, DELETES, sys_unlink(task_of(t), path.text), "unlink %s", key.text);
    else
        err = CALL(t, READS, open_and_close(task_of(t), path.text), "open %s", key.text);
    (void)takes_effect(t, err, -ENOENT);
    t->actor = user;
}

/* With nocto, an open may rest on a cache. */
static bool has_occasion(const struct tree *t)
{
    return t->rival != NULL && session_of(t)->seat->mode != MODE_NOCTO;
}

void op_use_old_path(struct tree *t)
{
    unsigned file = has_occasion(t) ? provide_file(t) : NOWHERE;

    if (file != NOWHERE && move_away(t, parent_of(file)))
        miss_file(t, file);
}

void op_use_old_path_with_late_feed(struct tree *t)
{
    run_with_late_feed(t, op_use_old_path);
}

void op_use_old_path_in_locked_parent(struct tree *t)
{
    unsigned file = has_occasion(t) ? provide_file(t) : NOWHERE;
    uint64_t stall_us = draw_between(0, STALL_MAX_US), ends_us;
    struct open_file *parent;

    if (file == NOWHERE || sys_open(task_of(t), path_at(t, parent_of(parent_of(file))).text,
                                    O_RDONLY | O_DIRECTORY, &parent) < 0)
        return;
    kernel_stall_listing(parent, stall_us);
    ends_us = vt_now() + stall_us;
    (void)sys_close(parent, false);
    if (move_away(t, parent_of(file))) {
        vt_sleep(draw_between(0, stall_us));
        miss_file(t, file);
    }
    if (vt_now() < ends_us)
        vt_sleep(ends_us - vt_now());
}
