/* known.c - what is known of an inode: asked of the cluster, kept while it holds (follow.h), and
 * how far the kernel may believe it. */
#include "fs/vfs/impl.h"

#include <errno.h>
#include <limits.h>
#include <string.h>

#include "common/proto/keypath.h"
#include "fs/core/root.h"
#include "fs/file/file.h"

int fs_dir_ids(struct fs *fs, uint64_t **out, size_t *n)
{
    return inode_dir_ids(fs->inodes, out, n);
}

/* --- asking -------------------------------------------------------------------------------- */

static int find_dir(struct fs *fs, struct caller *who, struct inode *in, struct span prefix,
                    enum read_from from, struct found *out)
{
    struct follow_mark mark = follow_mark_dir(fs->follow, prefix);
    /* READ_ONE saves nothing: nearly all nodes are asked for keys below the prefix anyway. */
    int err = key_find_dir(fs, who, prefix, from == READ_ONE ? READ_ONE_IN_NEED : from, out);

    if (err == 0) {
        inode_set_dir(fs->inodes, in, out);
        follow_keep(fs->follow, in, prefix, out, &mark);
    }
    return err;
}

/* If the kernel used the name without asking, a directory may hide the file by now, or something
 * else may have the name. Then the kernel has to look it up again: -ESTALE. */
static int find_file(struct fs *fs, struct caller *who, struct inode *in, struct span key,
                     enum read_from from, struct found *out)
{
    struct follow_mark mark = follow_mark(fs->follow, key, key);
    bool named = follow_is_named(fs->follow, in);
    struct ballot told = follow_told(fs->follow, in, key);
    int err = named ? key_find_shown(fs, who, key, from, out)
                    : key_find_file(fs, who, key, from, told, out);

    if (err == 0 &&
        (out->kind == INODE_DIR || (out->meta.mode & S_IFMT) != inode_type(fs->inodes, in))) {
        follow_set_named(fs->follow, in, 0);
        err = -ESTALE;
    }
    if (err == 0 && !out->lone) {
        follow_saw(fs->follow, in, key, out->version);
        follow_keep(fs->follow, in, key, out, &mark);
    }
    return err;
}

bool fs_has_moved(struct fs *fs, struct caller *who, struct inode *in, uint64_t n_ended)
{
    uint64_t now = dir_moves_ended(&fs->moves);
    bool moved = now != n_ended;

    while (!caller_stopped(who) && fs_is_moving(fs, who, in)) {
        dir_moves_wait_step(&fs->moves, now);
        now = dir_moves_ended(&fs->moves);
        moved = true;
    }
    return moved && !caller_stopped(who);
}

int fs_find_inode(struct fs *fs, struct caller *who, struct inode *in, enum read_from from,
                  struct found *out)
{
    struct buf key = {0};
    uint64_t n_ended;
    int err;

    do {
        n_ended = dir_moves_ended(&fs->moves);
        buf_clear(&key);
        err = inode_last_key(fs->inodes, in, &key);
        if (err == 0 && in->kind == INODE_DIR)
            err = find_dir(fs, who, in, buf_span(&key), from, out);
        else if (err == 0)
            err = find_file(fs, who, in, buf_span(&key), from, out);
    } while (err == -ENOENT && fs_has_moved(fs, who, in, n_ended));
    buf_fini(&key);
    return err;
}

int fs_renew_dir(struct fs *fs, struct caller *who, struct inode *in)
{
    struct found found;

    if (in->id == INODE_ROOT || !follow_is_named(fs->follow, in) || inode_is_gone(fs->inodes, in) ||
        follow_recall(fs->follow, in, &found))
        return 0;
    return fs_find_inode(fs, who, in, READ_MAJORITY, &found);
}

int fs_check_dir(struct fs *fs, struct caller *who, struct inode *dir)
{
    struct found found;

    /* No lookup refreshes the root, whose group new files may inherit. */
    if (dir->id == INODE_ROOT && follow_is_live(fs->follow))
        root_get(fs, who, dir, &found);
    return fs_renew_dir(fs, who, dir) == -ENOENT ? -ESTALE : 0; /* other errors will recur */
}

/* --- a directory that something else has replaced --------------------------------------------- */

/* Walks up from a key to the first name that exists, and cuts *key to it. True if that is a file.
 * What is above a '/' at the beginning is the root, and no key. */
static bool is_below_file(struct fs *fs, struct caller *who, struct span *key, struct found *out)
{
    int err = -ENOENT;

    while (key->len > 1 && err == -ENOENT) {
        if (key->data[--key->len] == '/')
            err = key_find_shown(fs, who, *key, READ_MAJORITY, out);
    }
    return err == 0 && out->kind == INODE_FILE;
}

/* Returns the path of the directory that a path is in, with its '/'; empty: the root. */
static struct span dir_of(struct span path)
{
    while (path.len > 0 && path.data[path.len - 1] != '/')
        path.len--;
    return path;
}

/*
 * Appends the key that a path through a symlink leads to. link: the path of the symlink; rest: what
 * follows it. -EINVAL: the target alone does not tell (it is absolute, or has a ".." behind a name
 * that may be a symlink too).
 */
static int key_behind(struct buf *out, struct span link, struct span target, struct span rest)
{
    const struct span up = span_str("../");
    struct span dir = dir_of(link), left;
    struct buf way = {0}, path = {0};
    int err;

    buf_add_span(&way, target);
    buf_add_span(&way, rest);
    left = buf_span(&way);
    while (dir.len > 0 && span_has_prefix(left, up)) {
        dir = dir_of(span_of(dir.data, dir.len - 1));
        left = span_of(left.data + up.len, left.len - up.len);
    }
    buf_add_span(&path, dir);
    buf_add_span(&path, left);
    err = way.err != 0 ? way.err : path.err != 0 ? path.err : key_from_path(out, buf_span(&path));
    buf_fini(&way);
    buf_fini(&path);
    return err;
}

/* True if the key's directory exists, and nothing has the key's name. */
static bool is_free(struct fs *fs, struct caller *who, struct span key)
{
    struct span dir = dir_of(key);
    struct found found;

    return (dir.len == 0 || key_find_dir(fs, who, dir, READ_MAJORITY, &found) == 0) &&
           key_find_shown(fs, who, key, READ_MAJORITY, &found) == -ENOENT;
}

/* A directory has become the symlink `link`. True if the key that was missed in it is surely
 * missing behind the symlink, too. */
static bool is_free_behind(struct fs *fs, struct caller *who, struct span link, struct span missed)
{
    struct read_args args = {
        .key = link, .want_value = true, .length = PATH_MAX, .from = READ_MAJORITY};
    struct buf from = {0}, path = {0}, key = {0};
    struct read_result res = {0};
    bool is;

    key_to_path(&from, link);
    key_to_path(&path, missed);
    is = from.err == 0 && path.err == 0 && core_read(fs, who, &args, &res) == 0 &&
         key_behind(&key, buf_span(&from), value_span(res.value),
                    span_of(path.data + from.len, path.len - from.len)) == 0 &&
         is_free(fs, who, buf_span(&key));
    read_result_fini(&res);
    buf_fini(&from);
    buf_fini(&path);
    buf_fini(&key);
    return is;
}

/*
 * -ESTALE makes the kernel walk the path again, except after the lookup that precedes a mkdir,
 * mknod or symlink: there the program gets the error. Such a lookup has to say that the name is
 * free. The kernel then asks to make it here, and that call can return -ESTALE and have the path
 * walked again. So return -ENOENT whenever the name is surely free.
 */
int fs_missed(struct fs *fs, struct caller *who, const struct name *n)
{
    struct span missed = buf_span(&n->file), above = missed;
    struct found found;

    if (fs_renew_dir(fs, who, n->dir) != -ENOENT || !is_below_file(fs, who, &above, &found) ||
        !S_ISLNK(found.meta.mode) || is_free_behind(fs, who, above, missed))
        return -ENOENT;
    return -ESTALE;
}

/* --- what the kernel may believe ----------------------------------------------------------- */

static bool must_look_up(struct fs *fs, struct inode *in)
{
    return follow_is_suspended(fs->follow, in) ||
           (in->kind == INODE_FILE && core_now_us() < fs->uncached_until_us);
}

void fs_hold_name(struct fs *fs, const struct found *found, const struct follow_mark *mark,
                  struct fs_entry *e)
{
    struct inode *in = inode_get(fs->inodes, e->id);
    struct found now;

    if (in == NULL)
        return;
    if (must_look_up(fs, in))
        follow_set_named(fs->follow, in, 0);
    else if (found->followed && follow_recall(fs->follow, in, &now) &&
             follow_holds(fs->follow, mark) && (in->kind == INODE_FILE || now.has_marker))
        e->name_s = NAME_TIMEOUT_S;
    else if (in->kind == INODE_DIR && follow_is_live(fs->follow))
        e->name_s = BUSY_DIR_NAME_TIMEOUT_S;
    if (e->name_s > 0)
        follow_set_named(fs->follow, in, e->name_s);
    inode_put(fs->inodes, in);
}

void fs_hold_made_dir(struct fs *fs, struct span key, const struct found *found,
                      const struct follow_mark *mark, struct fs_entry *e)
{
    struct inode *in = inode_get(fs->inodes, e->id);
    struct found now;

    if (in == NULL)
        return;
    if (!ballot_is_none(found->version))
        follow_keep_made(fs->follow, in, key, found, mark);
    if (follow_recall(fs->follow, in, &now)) {
        e->name_s = NAME_TIMEOUT_S;
        follow_set_named(fs->follow, in, e->name_s);
    }
    inode_put(fs->inodes, in);
}

void fs_hold_created(struct fs *fs, struct fs_entry *e)
{
    struct inode *in = inode_get(fs->inodes, e->id);

    if (in != NULL && follow_is_live(fs->follow) && !must_look_up(fs, in)) {
        e->name_s = NAME_TIMEOUT_S;
        follow_set_named(fs->follow, in, e->name_s);
    }
    inode_put(fs->inodes, in);
}

bool fs_attrs_hold(struct fs *fs, uint64_t id, const struct stat *st)
{
    struct inode *in = id != INODE_ROOT ? inode_get(fs->inodes, id) : NULL;
    struct found found;
    struct stat now;
    bool holds;

    if (in == NULL)
        return false;
    holds = in->kind == INODE_DIR && follow_recall(fs->follow, in, &found) &&
            !inode_is_gone(fs->inodes, in);
    if (holds) {
        fs_show(fs, in, &found, &now);
        holds = memcmp(&now, st, sizeof(now)) == 0;
    }
    inode_put(fs->inodes, in);
    return holds;
}
