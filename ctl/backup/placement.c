/*
 * placement.c - only the outermost missing directory of a key can collide with a file: nothing
 * exists below it, and the directories above it hide whatever they do already.
 */
#include "ctl/backup/placement.h"

#include <string.h>
#include <sys/stat.h>

#include "common/client/names/inherit.h"
#include "common/proto/key_class.h"
#include "ctl/write/markers.h"

#define KEY_SHOWN_MAX 200

static int shown_len(struct span key)
{
    return key.len < KEY_SHOWN_MAX ? (int)key.len : KEY_SHOWN_MAX;
}

static struct span name_of(struct span dir)
{
    return span_of(dir.data, dir.len - 1);
}

/* Sets *out to the outermost of the key's directories that does not exist, or to nothing. */
static int find_new_dir(struct known_keys *keys, struct span key, struct span *out)
{
    struct span dir = key_is_marker(key) ? key : key_parent(key);

    *out = (struct span){0};
    while (dir.len > 0 && !(known_keys_peek(keys, dir) & KNOWN_HAS_ENTRIES))
        dir = key_parent(dir);
    for (dir = span_of(key.data, dir.len + 1); dir.len <= key.len; dir.len++) {
        unsigned flags = KNOWN_EXISTS;
        int rc = key_is_marker(dir) ? known_keys_find(keys, dir, &flags) : 0;

        if (rc < 0 || !(flags & (KNOWN_EXISTS | KNOWN_HAS_ENTRIES | KNOWN_DENIED))) {
            *out = dir;
            return rc;
        }
    }
    return 0;
}

/* Sets *flags to those of the file that the directory would hide; 0: there is none. */
static int find_rival(struct known_keys *keys, struct span dir, unsigned *flags)
{
    int rc = 0;

    *flags = 0;
    if (dir.len > 1 && !key_is_marker(name_of(dir)))
        rc = known_keys_find(keys, name_of(dir), flags);
    if (!(*flags & KNOWN_EXISTS))
        *flags = 0;
    return rc;
}

static void explain_rival(struct span dir, unsigned flags, struct err *why)
{
    if (flags & KNOWN_SYMLINK)
        (void)inherit_refuse_link(dir, why);
    else
        err_set(why, 0, "'%.*s' is a file; move it away first", shown_len(name_of(dir)), dir.data);
}

/* A file may also have become a directory while an older release was saving it. */
static bool backup_has_both(const struct tar_member *m, unsigned rival)
{
    return (rival & (rival & KNOWN_SYMLINK ? KNOWN_SHADOWED_SYMLINK : KNOWN_SHADOWED_FILE)) ||
           (!m->is_imported && (rival & KNOWN_RESTORED));
}

/* The name is a prefix of a restored key, so its length tells whether the backup covers it. */
static bool is_to_be_deleted(const struct load *load, struct span name)
{
    return load->deletes && load->has_saved_prefix && name.len >= load->saved_prefix_len &&
           selection_has(load->selection, name);
}

static int place_new_dir(struct known_keys *keys, const struct load *load,
                         const struct tar_member *m, struct place *p)
{
    bool is_own = p->new_dir.len == m->key.len && !m->is_above;
    unsigned rival;
    int rc = find_rival(keys, p->new_dir, &rival);

    if (rc < 0 || rival == 0 || backup_has_both(m, rival))
        return rc;
    if (is_own ? load->overwrite || (rival & KNOWN_RESTORED)
               : is_to_be_deleted(load, name_of(p->new_dir)))
        return buf_set(&p->obstacle, name_of(p->new_dir));
    p->verdict = is_own ? PLACE_TAKEN : PLACE_REFUSED;
    explain_rival(p->new_dir, rival, &p->why);
    return 0;
}

/* For a file, whose own key has these flags. As in tar, only an empty directory gives way. */
static int place_beside_dir(struct known_keys *keys, const struct load *load,
                            const struct tar_member *m, unsigned own, struct place *p)
{
    unsigned dir = 0;
    int rc;

    buf_add_span(&p->obstacle, m->key);
    buf_u8(&p->obstacle, '/');
    rc =
        p->obstacle.err < 0 ? p->obstacle.err : known_keys_find(keys, buf_span(&p->obstacle), &dir);
    if (rc < 0 || !(dir & (KNOWN_EXISTS | KNOWN_HAS_ENTRIES))) {
        buf_clear(&p->obstacle);
        return rc;
    }
    if (!load->overwrite && !(dir & KNOWN_RESTORED))
        p->verdict = PLACE_TAKEN;
    else if (!(dir & KNOWN_HAS_ENTRIES))
        return 0;
    else if (load->deletes)
        p->verdict = own & KNOWN_EXISTS ? PLACE_FREE : PLACE_HIDDEN;
    else
        p->verdict = PLACE_REFUSED;
    buf_clear(&p->obstacle);
    return err_set(&p->why, 0,
                   "a directory of that name is not empty; move it away, or pass --delete");
}

/* Another archive may have the database after its log, and will then overwrite that too. */
static int place_log(struct known_keys *keys, const struct load *load, const struct tar_member *m,
                     struct place *p)
{
    struct span database = database_of_log(m->key);
    int rc;

    if (database.len == 0 || (load->is_path && span_eq(m->key, load->target)) ||
        (m->is_imported && load->overwrite && selection_has(load->selection, database)))
        return 0;
    rc = database_is_other(keys, database, &p->splits_database);
    if (rc < 0 || !p->splits_database)
        return rc;
    p->verdict = PLACE_REFUSED;
    return err_set(&p->why, 0,
                   "it would be applied to '%.*s', which is not the saved one; restore both, or "
                   "name it with --path",
                   shown_len(database), database.data);
}

/* 1, 0 or -errno. */
static int is_log_excluded(const struct load *load, struct span database, const char *suffix)
{
    struct buf log = {0};
    int rc;

    buf_add_span(&log, database);
    buf_add_str(&log, suffix);
    rc = log.err < 0 ? log.err : load_is_excluded(load, buf_span(&log));
    buf_fini(&log);
    return rc;
}

void placement_explain_log(const struct load *load, struct span database, const char *suffix,
                           struct err *why)
{
    err_set(why, 0, "'%.*s%s' would stay, and be applied to the database; move that log away, %s",
            shown_len(database), database.data, suffix,
            is_log_excluded(load, database, suffix) == 1
                ? "since --delete spares what the backup excludes"
                : "or restore their directory with --delete");
}

/* A dry run would not see --delete remove the log. */
static int foresee_deletion(const struct load *load, struct span database, struct place *p)
{
    int rc = is_log_excluded(load, database, p->newer_log);

    if (rc == 0)
        p->newer_log = NULL;
    return rc < 0 ? rc : 0;
}

/* A log follows its database in a backup, so the loader has to find out whether that has one. */
static int place_database(struct known_keys *keys, const struct load *load,
                          const struct tar_member *m, struct place *p)
{
    bool reaches_logs = !load->is_path || !span_eq(m->key, load->target);
    int rc = S_ISLNK(m->rec.mode) ? 0 : database_find_log(keys, m->key, &p->newer_log);

    if (rc < 0 || p->newer_log == NULL)
        return rc;
    if (reaches_logs && load->overwrite)
        return load->deletes && load->mode != LOAD_STORE ? foresee_deletion(load, m->key, p) : 0;
    p->verdict = PLACE_REFUSED;
    p->splits_database = true;
    placement_explain_log(load, m->key, p->newer_log, &p->why);
    return 0;
}

int placement_find(struct known_keys *keys, const struct load *load, const struct tar_member *m,
                   struct place *out)
{
    unsigned own = 0;
    int rc;

    if (m->refusal != NULL) {
        out->verdict = PLACE_REFUSED;
        return err_set(&out->why, 0, "%s", m->refusal);
    }
    rc = find_new_dir(keys, m->key, &out->new_dir);
    if (rc == 0 && out->new_dir.len == 0)
        rc = known_keys_find(keys, m->key, &own);
    if (rc < 0)
        return rc;
    out->may_replace = (load->overwrite && !m->is_above) || (own & KNOWN_RESTORED);
    if (out->new_dir.len > 0)
        return place_new_dir(keys, load, m, out);
    /* A backup also brings back the marker, and thus the rights, of a directory that lacks one. */
    if (!out->may_replace && (own & (KNOWN_EXISTS | (m->is_imported ? KNOWN_HAS_ENTRIES : 0))))
        out->verdict = PLACE_TAKEN;
    else if (!key_is_marker(m->key) && !m->is_shadowed && m->key.len < KEY_LEN_MAX &&
             !member_is_root(m->key, &m->rec))
        rc = place_beside_dir(keys, load, m, own, out);
    if (rc == 0 && out->verdict == PLACE_FREE)
        rc = place_log(keys, load, m, out);
    return rc == 0 && out->verdict == PLACE_FREE ? place_database(keys, load, m, out) : rc;
}

int placement_note(struct known_keys *keys, const struct tar_member *m)
{
    unsigned flag = S_ISLNK(m->rec.mode) ? KNOWN_SHADOWED_SYMLINK : KNOWN_SHADOWED_FILE;

    return m->is_shadowed ? known_keys_change(keys, m->key, 0, flag) : 0;
}

int placement_keep(struct known_keys *keys, struct load *load, const struct tar_member *m)
{
    unsigned flags;
    int rc;

    if (key_is_marker(m->key) || m->copy_of.len > 0)
        return 0;
    rc = known_keys_note_saved(keys, m->key, &m->rec);
    if (rc == 0)
        rc = known_keys_find(keys, m->key, &flags);
    if (rc < 0 || known_keys_is_as_saved(keys, m->key))
        return rc;
    return mixtures_note_changed(&load->mixtures, keys, m->key);
}

int placement_take(struct known_keys *keys, const struct tar_member *m, const struct place *p)
{
    const unsigned state = KNOWN_EXISTS | KNOWN_SYMLINK | KNOWN_RESTORED;
    int rc = p->obstacle.len > 0 ? known_keys_change(keys, buf_span(&p->obstacle), state, 0) : 0;

    for (struct span dir = key_parent(m->key);
         rc == 0 && p->new_dir.len > 0 && dir.len >= p->new_dir.len; dir = key_parent(dir))
        rc = known_keys_change(keys, dir, 0, KNOWN_RESTORED);
    if (rc < 0)
        return rc;
    return known_keys_change(keys, m->key, state,
                             S_ISLNK(m->rec.mode) ? state : state & ~KNOWN_SYMLINK);
}

int placement_check_range(struct cluster *cluster, struct span prefix, const char *verb,
                          struct err *err)
{
    struct known_keys keys = {cluster, prefix, .err = err};
    struct span dir;
    struct err why;
    unsigned rival = 0;
    int rc = find_new_dir(&keys, prefix, &dir);

    if (rc == 0)
        rc = find_rival(&keys, dir, &rival);
    known_keys_fini(&keys);
    if (rc < 0 || rival == 0)
        return rc;
    explain_rival(dir, rival, &why);
    return err_set(err, -EEXIST, "cannot %s '%.*s': %s", verb, shown_len(prefix), prefix.data,
                   why.msg);
}

int placement_withdraw(struct load *load)
{
    struct known_keys keys = {load->cluster, load->selection.prefix, .err = load->err};
    struct cursor c = cursor_of(buf_span(&load->hidden));
    struct buf dir = {0};
    int rc = load->hidden.err;

    while (rc == 0 && cursor_left(&c) > 0) {
        struct span key = cursor_bytes16(&c);
        unsigned flags;

        buf_set(&dir, key);
        buf_u8(&dir, '/');
        rc = dir.err < 0 ? dir.err : known_keys_find(&keys, buf_span(&dir), &flags);
        if (rc == 0 && (flags & (KNOWN_EXISTS | KNOWN_HAS_ENTRIES))) {
            load_refuse(load, key, "a directory of that name was not deleted; move it away");
            load->progress->n_keys--;
            rc = tree_writer_clear(load->writer, key);
        }
    }
    known_keys_fini(&keys);
    buf_fini(&dir);
    buf_fini(&load->hidden);
    return rc;
}
