/* root_binding.c - changes the root's binding, and ends the directories below a removed one. */
#include "fs/cache/table.h"

struct root_binding root_binding(struct inode_table *t)
{
    struct root_binding binding;

    table_lock(t);
    binding = t->root_binding;
    table_unlock(t);
    return binding;
}

const struct subtree *root_subtree(const struct inode_table *t)
{
    return &t->subtree;
}

bool root_is_removed(struct inode_table *t)
{
    return inode_is_gone(t->root);
}

/* The names come first, because a name can only be revoked while its directory is known. */
static void end_directories_locked(struct inode_table *t)
{
    for (struct inode *in = NULL; (in = table_each_locked(t, in)) != NULL;) {
        kernel_revoke_attrs_locked(t, in);
        kernel_revoke_name_locked(t, in, NAME_IS_WRONG);
    }
    for (struct inode *in = NULL; (in = table_each_locked(t, in)) != NULL;) {
        if (in->kind == INODE_DIR)
            table_set_state_locked(t, in, INODE_STALE);
    }
}

void root_bind_locked(struct inode_table *t, struct root_binding binding)
{
    t->root_binding = binding;
    table_save_root_locked(t);
    if (binding.state >= ROOT_EXPOSED && !root_is_removed(t)) {
        end_directories_locked(t);
        attrs_track_locked(t, t->root);
    }
}

static bool is_same_binding(struct root_binding a, struct root_binding b)
{
    return a.state == b.state && a.number == b.number;
}

bool root_rebind(struct inode_table *t, struct root_binding old, struct root_binding binding)
{
    bool is_current;

    table_lock(t);
    is_current = is_same_binding(t->root_binding, old);
    if (is_current && !is_same_binding(old, binding))
        root_bind_locked(t, binding);
    table_unlock(t);
    return is_current;
}

void root_vouch(struct inode_table *t, const struct cache_mark *mark)
{
    table_lock(t);
    if (t->root->attrs.unplaced <= mark->clock)
        t->root->attrs.place_epoch = mark->epoch;
    table_unlock(t);
}
