/* attributes.c - reads and changes modes, owners, times and extended attributes on a mount. */
#include <sys/xattr.h>
#include <unistd.h>

#include "tests/whole/faults/faults.h"
#include "tests/whole/trees/tree.h"

#define XATTR_LEN_MAX 20000U

#define STAMP_LAG_US (3 * VT_S)

const char *const xattr_names[N_XATTRS] = {"user.a", "user.ab", "trusted.a"};

/* --- stat --- */

static bool is_id(uint32_t expected, uint32_t shown)
{
    return expected == BY_MOUNT || expected == shown;
}

/*
 * limits.md: a thread that has had a directory open only since another mount's change there "keeps
 * seeing the old times". In a container, all threads count as one.
 */
static bool is_hidden_by_listing(struct tree *t, const struct item *dir)
{
    const struct session *s = session_of(t);
    uint64_t first_us = VT_NEVER;

    FOR_EACH_HANDLE (h, t) {
        if (h->item == dir &&
            (h->actor == t->actor || (s->seat->kernel.hides_callers && h->party.session == s)))
            first_us = min_u64(first_us, h->opened_us);
    }
    return first_us > dir->data->shown_us && first_us < dir->data->stored_us + CACHE_LAG_US;
}

/* mount.md, Times: "A directory's times reach other mounts late", or after their fsync. */
static bool has_directory_mtime(struct tree *t, const struct item *dir, struct observer o,
                                int64_t mtime_ns)
{
    const struct version *v = dir->data;

    if (world.has_skewed_mount || v->is_doubtful)
        return true;
    if (!is_same_party(v->by, o.party) &&
        (v->stored_us > o.horizon_us || !is_undisturbed(v->by.session, v->shown_us) ||
         is_hidden_by_listing(t, dir)))
        return true;
    return mtime_ns >= v->mtime_min_ns ||
           (dir->has_unstamped_below && mtime_ns >= date_ns(v->shown_us));
}

static bool has_shown_number(const struct item *it, uint64_t ino)
{
    for (struct cursor c = cursor_of(buf_span(&it->inos)); cursor_left(&c) > 0;)
        if (cursor_u64(&c) == ino)
            return true;
    return false;
}

/* Which of them shows depends on what is open. pairs/readers.c checks that. */
static bool may_have_number(const struct item *it, uint64_t ino)
{
    return has_shown_number(it, ino) || it->inos.len / sizeof(ino) <= it->n_uploads;
}

/* Returns a field that no visible version of the item has, or NULL. */
static const char *find_wrong_field(struct tree *t, const struct item *it, struct observer o,
                                    const struct file_info *st)
{
    struct choice attrs = choice_of(it->attrs, o), data = choice_of(it->data, o);
    bool has_mode = false, has_uid = false, has_gid = false, has_links = false, has_atime = false;
    bool has_mtime = false;

    if ((st->mode & S_IFMT) != it->type)
        return "type";
    if (!may_have_number(it, st->ino))
        return "inode number";
    FOR_EACH_VERSION (v, &attrs) {
        has_mode |= is_id(v->attrs.mode, st->mode & 07777);
        has_uid |= is_id(v->attrs.uid, st->uid);
        has_gid |= is_id(v->attrs.gid, st->gid);
        has_links |= v->attrs.n_links == st->n_links;
        has_atime |= v->attrs.atime_ns == 0 || v->attrs.atime_ns == st->atime_ns;
    }
    if (!has_mode || !has_uid || !has_gid)
        return has_mode ? "owner" : "mode";
    if (!has_links || !has_atime)
        return has_links ? "atime" : "link count";
    if (it->type == S_IFDIR)
        return has_directory_mtime(t, it, o, st->mtime_ns) ? NULL : "mtime";
    FOR_EACH_VERSION (v, &data)
        has_mtime |= (st->mtime_ns >= v->mtime_min_ns && st->mtime_ns <= v->mtime_max_ns) ||
                     (v->mtime_max_ns == INT64_MAX && world.has_skewed_mount);
    return !choice_has_size(&data, st->size) ? "size" : has_mtime ? NULL : "mtime";
}

/* Compares a stat with the item's previous one, on whichever mount. */
static void check_sighting(struct tree *t, struct item *it, struct observer o,
                           const struct file_info *st)
{
    const struct sighting *last = &it->seen;

    if (!has_shown_number(it, st->ino))
        buf_u64(&it->inos, st->ino);
    EXPECT(t, CONSISTENT, st->ino <= INT64_MAX, "shows the inode number %llu, which needs 64 bits",
           (unsigned long long)st->ino);
    for (const struct item *other = t->items; other != NULL; other = other->next)
        EXPECT(t, CONSISTENT, other == it || !has_shown_number(other, st->ino),
               "shows another file's inode number %llu", (unsigned long long)st->ino);
    if (it->type == S_IFDIR || st->n_links == 0 || !is_current(it->data, o) ||
        !is_current(it->attrs, o))
        return;
    if (last->data == it->data && last->is_final)
        EXPECT(t, DATES, st->mtime_ns == last->mtime_ns, "shows an mtime that has moved by %lld ns",
               (long long)(st->mtime_ns - last->mtime_ns));
    if (last->data == it->data && last->attrs == it->attrs)
        EXPECT(t, DATES, !last->is_final || st->ctime_ns == last->ctime_ns,
               "shows a ctime that has moved by %lld ns without a change",
               (long long)(st->ctime_ns - last->ctime_ns));
    else if (last->data != NULL)
        EXPECT(t, DATES,
               world.has_skewed_mount || faults_include(SKEWS_CLOCKS)
                   ? st->ctime_ns != last->ctime_ns
                   : st->ctime_ns > last->ctime_ns,
               "shows a ctime that a change has moved by %lld ns",
               (long long)(st->ctime_ns - last->ctime_ns));
    it->seen = (struct sighting){it->data, it->attrs, st->mtime_ns, st->ctime_ns,
                                 it->writing == WRITES_IN_PLACE};
}

static void require_fields(struct tree *t, const char *wrong, const struct file_info *st)
{
    EXPECT(t, CONSISTENT, wrong == NULL,
           "shows a wrong %s: mode %o, owner %u:%u, %u links, %llu bytes, mtime %.6f", wrong,
           st->mode, st->uid, st->gid, st->n_links, (unsigned long long)st->size,
           (double)st->mtime_ns / 1e9 - (double)VT_EPOCH_US / 1e6);
}

/*
 * outages.md: `stat` of a "directory returns its last known attributes". limits.md says the same of
 * a file with unflushed data.
 */
static bool may_be_last_known(const struct tree *t, const struct file_info *st)
{
    bool is_dirty = false;

    for (const struct item *it = t->items; it != NULL; it = it->next)
        is_dirty |= may_have_number(it, st->ino) && has_unflushed_item(t, it, session_of(t));
    return (S_ISDIR(st->mode) || (S_ISREG(st->mode) && is_dirty)) &&
           may_have_lacked_quorum(session_of(t)->seat, t->begun_us);
}

void stat_place(struct tree *t, unsigned place)
{
    struct item *it = item_at(t, place);
    const char *wrong = "file";
    struct file_info st = {0};
    struct choice w;
    int err;

    begin_look(t, place);
    err = CALL(t, LOOKS_UP, sys_stat(task_of(t), path_at(t, place).text, &st), "stat %s",
               key_at(t, place).text);
    if (may_walk_astray(t, place) || may_be_last_known(t, &st))
        return;
    w = choice_of(t->places[place], as_cached(t));
    FOR_EACH_VERSION (v, &w) {
        if (v->item == NULL && err == -ENOENT)
            return;
        if (v->item != NULL && wrong != NULL)
            wrong = find_wrong_field(t, v->item, as_cached(t), &st);
    }
    if (!has_result(t, err, 0))
        return;
    require_fields(t, wrong, &st);
    if (t->paths == PATHS_CURRENT)
        check_sighting(t, it, as_cached(t), &st);
}

void op_stat(struct tree *t)
{
    unsigned place = draw_place(t, chance(700) ? TAKEN : 0);

    stat_place(t, chance(150) ? parent_of(place) : place);
}

static bool is_attached(const struct opening *h)
{
    return h->state == ATTACHED;
}

/* mount.md, Times: a mount that watches the directory shows them "at once", as a rule. */
static bool must_have_noticed(struct tree *t, const struct opening *h)
{
    const struct unstamped_change *c = &h->item->unstamped;

    return h->opened_us <= c->begun_us && t->begun_us >= c->ended_us + CACHE_LAG_US &&
           c->begun_us >= session_of(t)->started_us + CACHE_LAG_US &&
           !may_mount_have_helped(span_str(key_of("%s/", h->key.text).text), c->begun_us);
}

/* mount.md, Times: the node stores them "after a second or two", unless it is killed. */
static void check_unstamped(struct tree *t, const struct opening *h, const struct file_info *st)
{
    const struct item *dir = h->item;
    const struct unstamped_change *c = &dir->unstamped;
    bool is_stamped = t->begun_us >= c->ended_us + STAMP_LAG_US + CACHE_LAG_US;

    if (c->data != dir->data || c->attrs != dir->attrs || dir->was_moved ||
        world.has_skewed_mount || faults_include(SKEWS_CLOCKS) ||
        !is_undisturbed(session_of(t), c->begun_us - min_u64(c->begun_us, CACHE_LAG_US)) ||
        !(is_stamped || (session_of(t)->seat->feed == FEED_FOLLOWED && must_have_noticed(t, h))))
        return;
    EXPECT(t, DATES, st->mtime_ns >= date_ns(c->begun_us),
           "shows an mtime from before the upload at %.6f", (double)c->begun_us / VT_S);
}

static void stat_handle(struct tree *t, struct opening *h)
{
    struct file_info st = {0};

    if (h == NULL ||
        !has_result(t, CALL(t, READS, sys_fstat(h->file, &st), "fstat %s", h->key.text), 0) ||
        may_be_last_known(t, &st) || (st.n_links == 0 && place_of(t, h->item) == NOWHERE))
        return;
    require_fields(t, find_wrong_field(t, h->item, as_handle(t, h), &st), &st);
    check_sighting(t, h->item, as_handle(t, h), &st);
    check_unstamped(t, h, &st);
}

void op_fstat(struct tree *t)
{
    stat_handle(t, draw_handle(t, is_attached));
}

static bool has_met_upload(const struct opening *h)
{
    return is_attached(h) && h->item->unstamped.data == h->item->data &&
           h->item->unstamped.begun_us > h->opened_us;
}

/* Like a program that rescans a directory when its mtime changes. */
void op_poll_directory(struct tree *t)
{
    struct opening *h = draw_handle(t, has_met_upload);

    if (h != NULL && vt_now() < h->item->unstamped.ended_us + CACHE_LAG_US)
        vt_sleep(CACHE_LAG_US);
    stat_handle(t, h);
}

void op_access(struct tree *t)
{
    unsigned place = draw_place(t, FOR_FILE | TAKEN);
    const struct item *it = item_at(t, place);
    int err;

    if (!is_a(it, S_IFREG) || it->attrs->attrs.mode == BY_MOUNT)
        return;
    begin_look(t, place);
    err = CALL(t, LOOKS_UP, sys_access(task_of(t), path_at(t, place).text, X_OK), "access %s",
               key_at(t, place).text);
    if (t->paths == PATHS_CURRENT && is_current(it->attrs, as_cached(t)))
        (void)has_result(t, err, it->attrs->attrs.mode & 0111 ? 0 : -EACCES);
}

void op_statfs(struct tree *t)
{
    struct statvfs st = {0};

    if (has_result(t, CALL(t, LOOKS_UP, sys_statfs(BY_PATH(task_of(t), ""), &st), "statfs /"), 0))
        EXPECT(t, CONSISTENT, st.f_bavail <= st.f_bfree && st.f_bfree <= st.f_blocks,
               "has %llu of %llu blocks available", (unsigned long long)st.f_bavail,
               (unsigned long long)st.f_blocks);
}

/* --- changing --- */

/* A file or directory, by a descriptor or by its path. */
struct target {
    struct item *item;
    struct party party;
    struct key key, path;
    struct subject subject;
};

static bool draw_target(struct tree *t, struct target *out)
{
    struct opening *h = chance(400) ? draw_handle(t, is_attached) : NULL;
    unsigned place = h != NULL ? place_of(t, h->item) : draw_place(t, TAKEN);
    struct item *it = item_at(t, place);

    if (!is_a(it, S_IFREG) && !is_a(it, S_IFDIR))
        return false;
    *out = (struct target){it, party_of(t), key_at(t, place), path_at(t, place),
                           BY_PATH(task_of(t), out->path.text)};
    if (h == NULL) /* as a walk may, the call may act on a directory that has just moved */
        return prepare_place(t, place) &&
               (child_of(place, 0) == NOWHERE ? t->paths == PATHS_CURRENT
                                              : !may_walk_astray(t, child_of(place, 0)));
    out->party = h->party;
    out->subject = BY_FILE(h->file);
    if (was_renamed_under(it, session_of(t))) /* in a container, it looks like a call by path */
        t->paths = PATHS_STALE;
    return prepare_attrs(t, it, h->party);
}

void op_chmod(struct tree *t)
{
    uint32_t mode = (uint32_t)draw_between(0, 0777);
    struct target x;

    if (draw_target(t, &x) &&
        takes_effect(
            t, CALL(t, STORES, sys_chmod(x.subject, mode), "chmod %s %o", x.key.text, mode), 0))
        change_attrs(t, x.item, x.party)->mode = mode;
}

void op_chown(struct tree *t)
{
    uint32_t uid = chance(300) ? ID_UNCHANGED : (uint32_t)draw_scale(1, 100000) - 1;
    uint32_t gid =
        uid != ID_UNCHANGED && chance(400) ? ID_UNCHANGED : (uint32_t)draw_between(0, 99);
    struct attributes *a;
    struct target x;
    int err;

    if (!draw_target(t, &x))
        return;
    err = CALL(t, STORES, sys_chown(x.subject, uid, gid), "chown %s %d:%d", x.key.text, (int)uid,
               (int)gid);
    if (!takes_effect(t, err, 0))
        return;
    a = change_attrs(t, x.item, x.party);
    a->uid = uid != ID_UNCHANGED ? uid : a->uid;
    a->gid = gid != ID_UNCHANGED ? gid : a->gid;
}

static int64_t draw_time(void)
{
    return (int64_t)draw_between(1, 2000 * VT_EPOCH_US) - (int64_t)(200 * VT_EPOCH_US);
}

void op_utimens(struct tree *t)
{
    int64_t atime_ns = chance(500) ? TIME_UNCHANGED : draw_time();
    int64_t mtime_ns = chance(250) ? TIME_NOW : draw_time();
    struct attributes *a;
    struct version *v;
    struct target x;
    int err;

    if (!draw_target(t, &x) || !prepare_data(t, x.item, x.party))
        return;
    err = CALL(t, STORES, sys_utimens(x.subject, atime_ns, mtime_ns), "utimens %s %lld %lld",
               x.key.text, (long long)atime_ns, (long long)mtime_ns);
    if (!takes_effect(t, err, 0))
        return;
    a = change_attrs(t, x.item, x.party);
    a->atime_ns = atime_ns != TIME_UNCHANGED ? atime_ns : a->atime_ns;
    v = change_data(t, x.item, x.party, x.item->data->bytes);
    if (mtime_ns != TIME_NOW)
        v->mtime_min_ns = v->mtime_max_ns = mtime_ns;
    if (is_stored(x.item->attrs))
        note_durable(t, v);
}

/* --- extended attributes --- */

void op_set_xattr(struct tree *t)
{
    unsigned i = (unsigned)draw_between(0, N_XATTRS - 1);
    unsigned flags = chance(600) ? 0 : chance(500) ? XATTR_CREATE : XATTR_REPLACE;
    struct xattr_value value = {.exists = chance(700)};
    struct target x;
    struct buf bytes;
    int err, expected;

    if (!draw_target(t, &x))
        return;
    if (x.item->attrs->attrs.xattrs[i].exists)
        expected = value.exists && flags == XATTR_CREATE ? -EEXIST : 0;
    else
        expected = !value.exists || flags == XATTR_REPLACE ? -ENODATA : 0;
    value.bytes = contents_new(draw_scale(1, chance(100) ? XATTR_LEN_MAX : 100) - 1);
    bytes = contents_bytes(value.bytes);
    err = CALL(t, STORES,
               value.exists ? sys_setxattr(x.subject, xattr_names[i], buf_span(&bytes), flags)
                            : sys_removexattr(x.subject, xattr_names[i]),
               "%sxattr %s %s, flags %u", value.exists ? "set" : "remove", x.key.text,
               xattr_names[i], flags);
    buf_fini(&bytes);
    if (takes_effect(t, err, expected))
        change_attrs(t, x.item, x.party)->xattrs[i] = value;
}

/* value: NULL if it was only listed. */
static void check_xattr(struct tree *t, const struct item *it, unsigned i, bool exists,
                        const struct buf *value)
{
    struct choice w = choice_of(it->attrs, as_cached(t));
    bool is_right = false;

    FOR_EACH_VERSION (v, &w)
        is_right |=
            v->attrs.xattrs[i].exists == exists &&
            (!exists || value == NULL || contents_are(v->attrs.xattrs[i].bytes, buf_span(value)));
    EXPECT(t, CONSISTENT, is_right, "%s %s", exists ? "shows a wrong or removed" : "lacks",
           xattr_names[i]);
}

void read_xattrs(struct tree *t, unsigned place)
{
    struct key path = path_at(t, place), key = key_at(t, place);
    struct subject s = BY_PATH(task_of(t), path.text);
    const struct item *it = item_at(t, place);
    struct buf out = {0};

    begin_look(t, place);
    if ((!is_a(it, S_IFREG) && !is_a(it, S_IFDIR)) || t->paths != PATHS_CURRENT)
        return;
    if (has_result(t, CALL(t, READS, sys_listxattr(s, 1000, &out), "listxattr %s", key.text), 0))
        for (unsigned i = 0; i < N_XATTRS; i++)
            check_xattr(t, it, i, has_name(&out, xattr_names[i]), NULL);
    for (unsigned i = 0; i < N_XATTRS; i++) {
        int n;

        if (!it->attrs->attrs.xattrs[i].exists && chance(700))
            continue;
        buf_clear(&out);
        n = CALL(t, READS, sys_getxattr(s, xattr_names[i], XATTR_LEN_MAX, &out), "getxattr %s",
                 key.text);
        if (n == -ENODATA || has_result(t, n, 0))
            check_xattr(t, it, i, n >= 0, &out);
    }
    buf_fini(&out);
}

void op_get_xattr(struct tree *t)
{
    read_xattrs(t, draw_place(t, TAKEN));
}
