/* names.c - creates, links, removes, renames and lists names on a mount. */
#include <stdio.h>
#include <string.h>

#include "tests/whole/trees/tree.h"

#define FOREGROUND_US (150 * VT_MS) /* after which a directory's rename may return unfinished */

static int creation_error(const struct tree *t, unsigned place)
{
    return !has_parent(t, place) ? -ENOENT : item_at(t, place) != NULL ? -EEXIST : 0;
}

void make_name(struct tree *t, unsigned place, uint32_t mode)
{
    struct contents target = contents_new(S_ISLNK(mode) ? draw_scale(1, 4000) : 0);
    struct key path = path_at(t, place), key = key_at(t, place);
    struct buf text;
    int err;

    if (!prepare_place(t, place))
        return;
    text = contents_bytes(target);
    if (S_ISDIR(mode))
        err = CALL(t, STORES, sys_mkdir(task_of(t), path.text), "mkdir %s", key.text);
    else if (S_ISLNK(mode))
        err = CALL(t, STORES, sys_symlink(task_of(t), (const char *)text.data, path.text),
                   "symlink %s", key.text);
    else
        err = CALL(t, STORES, sys_mknod(task_of(t), path.text, mode, 0), "mknod %s %o", key.text,
                   mode);
    buf_fini(&text);
    if (!takes_effect(t, err, creation_error(t, place)))
        return;
    set_name(t, place, item_new(t, S_ISLNK(mode) ? mode : mode & ~task_of(t)->umask, target));
    note_flush(t, item_at(t, place), party_of(t));
}

void op_make(struct tree *t)
{
    static const uint32_t modes[] = {S_IFLNK | 0777, S_IFLNK | 0777, S_IFIFO | 0666,
                                     S_IFSOCK | 0777, S_IFREG | 0660};
    unsigned place = draw_place(t, FOR_FILE | VACANT);

    make_name(t, place, modes[draw_between(0, sizeof(modes) / sizeof(modes[0]) - 1)]);
}

void op_mkdir(struct tree *t)
{
    make_name(t, draw_place(t, FOR_DIRECTORY | VACANT), S_IFDIR | 0777);
}

void op_link(struct tree *t)
{
    unsigned from = draw_place(t, FOR_FILE | TAKEN), to = draw_place(t, FOR_FILE | VACANT);
    struct item *it = item_at(t, from);
    int err;

    if (is_a(it, S_IFDIR) || (it == NULL && item_at(t, to) != NULL) || !prepare_place(t, from) ||
        !prepare_place(t, to))
        return;
    expose_overwrite(t, it);
    err = CALL(t, STORES, sys_link(task_of(t), path_at(t, from).text, path_at(t, to).text),
               "link %s %s", key_at(t, from).text, key_at(t, to).text);
    if (!takes_effect(t, err, it == NULL ? -ENOENT : creation_error(t, to)))
        return;
    set_name(t, to, it);
    note_durable(t, t->places[to]);
}

/* --- removing --- */

static int removal_error(const struct tree *t, unsigned place, bool as_directory)
{
    if (item_at(t, place) == NULL)
        return -ENOENT;
    if (is_a(item_at(t, place), S_IFDIR) != as_directory)
        return as_directory ? -ENOTDIR : -EISDIR;
    return has_entries(t, place) ? -ENOTEMPTY : 0;
}

int unlink_within(struct tree *t, unsigned place)
{
    struct task *task = task_of(t);
    struct open_file *dir;
    int err = sys_open(task, path_at(t, parent_of(place)).text, O_RDONLY | O_DIRECTORY, &dir);

    if (err < 0)
        return err;
    task->at = dir;
    err = sys_unlink(task, name_of(place));
    task->at = NULL;
    (void)sys_close(dir, false);
    return err;
}

static void remove_name(struct tree *t, unsigned place, bool as_directory)
{
    int err;

    if (!prepare_place(t, place))
        return;
    t->victim = item_at(t, place);
    err = CALL(t, DELETES,
               (as_directory ? sys_rmdir : sys_unlink)(task_of(t), path_at(t, place).text), "%s %s",
               as_directory ? "rmdir" : "unlink", key_at(t, place).text);
    if (!takes_effect(t, err, removal_error(t, place, as_directory)))
        return;
    set_name(t, place, NULL);
    note_durable(t, t->places[place]);
}

void op_unlink(struct tree *t)
{
    remove_name(t, draw_place(t, FOR_FILE | TAKEN), false);
}

void op_rmdir(struct tree *t)
{
    unsigned dir = draw_place(t, FOR_DIRECTORY | TAKEN);

    for (unsigned i = chance(400) ? 0 : N_NAMES; i < N_NAMES; i++)
        if (item_at(t, child_of(dir, i)) != NULL)
            remove_name(t, child_of(dir, i), is_a(item_at(t, child_of(dir, i)), S_IFDIR));
    remove_name(t, dir, true);
}

/* --- renaming --- */

/* True if the tree has places for all that would move. */
static bool fits(const struct tree *t, unsigned from, unsigned to)
{
    if (item_at(t, from) == NULL)
        return true;
    for (unsigned i = 0; i < N_NAMES; i++)
        if (!fits(t, child_of(from, i), child_of(to, i)))
            return false;
    return to != NOWHERE;
}

static int rename_error(const struct tree *t, unsigned from, unsigned to, unsigned flags)
{
    const struct item *source = item_at(t, from), *target = item_at(t, to);

    if (source == NULL || !has_parent(t, to))
        return -ENOENT;
    if (target == NULL)
        return flags == RENAME_EXCHANGE ? -ENOENT : 0;
    if (flags == RENAME_EXCHANGE)
        return has_entries(t, from) && has_entries(t, to) ? -EINVAL : 0;
    return flags == RENAME_NOREPLACE ? -EEXIST : removal_error(t, to, source->type == S_IFDIR);
}

/* HTTP clients see the files of a long rename move one by one, but calls inside it wait. */
static int await_move(struct tree *t, unsigned dir)
{
    uint64_t begun_us = t->begun_us;
    struct buf names = {0};
    int err = CALL(t, STORES, sys_list(task_of(t), path_at(t, dir).text, &names), "list %s",
                   key_at(t, dir).text);

    buf_fini(&names);
    t->begun_us = begun_us;
    return err;
}

void rename_place(struct tree *t, unsigned from, unsigned to, unsigned flags)
{
    const struct item *source = item_at(t, from), *target = item_at(t, to);
    bool exchanges = flags == RENAME_EXCHANGE;
    int err;

    if (is_within(from, to) || is_within(to, from) || !fits(t, from, to) ||
        (exchanges && !fits(t, to, from)) || !prepare_place(t, from) || !prepare_place(t, to))
        return;
    if (source == NULL && t->paths == PATHS_STALE) /* the kernel may object to the target first */
        t->paths = PATHS_MISLEADING;
    expose_overwrite(t, NULL);
    t->victim = flags == 0 ? target : NULL;
    err = CALL(t, STORES, sys_rename(task_of(t), path_at(t, from).text, path_at(t, to).text, flags),
               "%s %s %s%s", exchanges ? "exchange" : "rename", key_at(t, from).text,
               key_at(t, to).text, flags == RENAME_NOREPLACE ? " unless it exists" : "");
    if (err == 0 && vt_now() - t->begun_us >= FOREGROUND_US && is_a(source, S_IFDIR))
        err = await_move(t, to);
    if (err == 0 && vt_now() - t->begun_us >= FOREGROUND_US && exchanges && is_a(target, S_IFDIR))
        err = await_move(t, from);
    if (takes_effect(t, err, rename_error(t, from, to, flags)) && source != target)
        move_name(t, from, to, exchanges);
}

static void rename_any(struct tree *t, enum wish kind)
{
    unsigned flags = chance(700) ? 0 : chance(500) ? RENAME_NOREPLACE : RENAME_EXCHANGE;
    unsigned from = draw_place(t, kind | TAKEN), to = from;

    for (unsigned i = 0; i < 3 && to == from; i++)
        to = draw_place(t, flags == RENAME_EXCHANGE ? kind | TAKEN : kind);
    rename_place(t, from, to, flags);
}

void op_rename(struct tree *t)
{
    rename_any(t, FOR_FILE);
}

void op_move_directory(struct tree *t)
{
    rename_any(t, FOR_DIRECTORY);
}

/* As an editor saves a file. */
void op_replace(struct tree *t)
{
    unsigned to = draw_place(t, FOR_FILE | TAKEN), draft = draw_place(t, FOR_FILE | VACANT);
    struct opening *h = open_place(t, draft, O_WRONLY | O_CREAT | (chance(500) ? O_EXCL : O_TRUNC));

    if (h == NULL)
        return;
    write_handle(t, h, 0);
    close_handle(t, h);
    rename_place(t, draft, to, 0);
}

/* --- reading --- */

static void check_listing(struct tree *t, unsigned dir, const struct buf *names)
{
    size_t known_len = 0;

    for (unsigned i = 0; i < N_NAMES && child_of(dir, i) != NOWHERE; i++) {
        const char *name = name_of(child_of(dir, i));
        struct choice w = choice_of(t->places[child_of(dir, i)], as_cached(t));
        bool is_dir = has_name(names, key_of("%s/", name).text), is_allowed = false;
        bool is_listed = is_dir || has_name(names, name);

        FOR_EACH_VERSION (v, &w)
            is_allowed |= (v->item != NULL) == is_listed && is_a(v->item, S_IFDIR) == is_dir;
        EXPECT(t, CONSISTENT, is_allowed, "%s %s%s", is_listed ? "has" : "lacks", name,
               is_dir ? "/" : "");
        known_len += is_listed ? strlen(name) + is_dir + 1 : 0;
    }
    EXPECT(t, CONSISTENT, known_len == names->len, "has %zu bytes of unknown or repeated names",
           names->len - known_len);
}

void list_place(struct tree *t, unsigned place)
{
    struct buf names = {0};
    int err;

    begin_look(t, place);
    err = CALL(t, LOOKS_UP, sys_list(task_of(t), path_at(t, place).text, &names), "list %s",
               key_at(t, place).text);
    if (is_path_current(t, place) && has_result(t, err, 0))
        check_listing(t, place, &names);
    buf_fini(&names);
}

static bool is_open_directory(const struct opening *h)
{
    return h->state == ATTACHED && h->item->type == S_IFDIR;
}

static int list_in_pieces(struct open_file *f, struct buf *names)
{
    int n;

    sys_seek(f, 0);
    do
        n = sys_readdir(f, (unsigned)draw_between(1, N_NAMES), names);
    while (n > 0);
    return n;
}

void op_list(struct tree *t)
{
    struct opening *h = chance(500) ? draw_handle(t, is_open_directory) : NULL;
    unsigned dir = h != NULL ? place_of(t, h->item) : parent_of(draw_place(t, 0));
    struct buf names = {0};

    if (h == NULL && item_at(t, dir) != NULL)
        list_place(t, dir);
    if (h != NULL &&
        has_result(t, CALL(t, LOOKS_UP, list_in_pieces(h->file, &names), "list %s", h->key.text),
                   0) &&
        is_path_current(t, dir))
        check_listing(t, dir, &names);
    buf_fini(&names);
}

void op_readlink(struct tree *t)
{
    for (unsigned place = 1; place < N_PLACES; place++) {
        struct buf target = {0};
        int err;

        if (!is_a(item_at(t, place), S_IFLNK))
            continue;
        begin_look(t, place);
        err = CALL(t, READS, sys_readlink(task_of(t), path_at(t, place).text, &target),
                   "readlink %s", key_at(t, place).text);
        if (is_path_current(t, place) && has_result(t, err, 0))
            EXPECT(t, CONSISTENT, contents_are(item_at(t, place)->data->bytes, buf_span(&target)),
                   "returns a wrong target of %zu bytes", target.len);
        buf_fini(&target);
    }
}
