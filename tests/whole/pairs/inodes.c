/*
 * inodes.c - one file gets several inodes on a mount: O_PATH descriptors keep those of its earlier
 * names, and a reader that from before an upload. Programs then open them all at once, and each
 * must see the others' unflushed writes.
 */
#include "tests/whole/machines/mounts.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"

#define N_FILES 6U
#define USERS_MAX 4U
#define NOTES_MAX 16U
#define REVOCATION_WAIT_US (200 * VT_MS) /* AWAIT_US in fs/ops/ops_notify.c */

struct user {
    struct program *program;
    struct dentry *path; /* NULL: it opens the file by its name */
    struct descriptor d;
};

struct subject_file {
    struct key key;
    struct buf bytes;
    struct user users[USERS_MAX];
    unsigned n_users;
    bool has_returned;            /* to its first name, so that two users may have one inode */
    struct descriptor old_reader; /* file NULL: there is none */
    struct buf old_bytes;
};

static void upload(struct subject_file *f, uint8_t filler)
{
    buf_clear(&f->bytes);
    for (uint64_t len = draw_scale(USERS_MAX, 20000); f->bytes.len < len;)
        buf_u8(&f->bytes, filler);
    put_value(f->key, buf_span(&f->bytes));
}

static void rename_elsewhere(struct program *other, struct subject_file *f, struct key to)
{
    require_success(other, do_rename(other, f->key.text, to.text, 0));
    f->key = to;
    if (chance(400))
        vt_sleep(draw_scale(VT_MS, VT_S));
}

static void require_bytes(struct descriptor *d, const struct buf *expected)
{
    struct program *p = d->program;
    struct buf bytes = {0};

    require_success(p, VETTED(p, d->key, sys_pread(d->file, 0, expected->len + 1, &bytes)));
    REQUIRE(CONSISTENT, span_eq(buf_span(&bytes), buf_span(expected)),
            "a descriptor of %s misses a change of its mount, or mixes two versions", d->key.text);
    buf_fini(&bytes);
}

static int reopen_once(struct user *u)
{
    u->d.opened_us = vt_now();
    return VETTED(u->program, u->d.key, sys_reopen(&u->program->task, u->path, O_RDWR, &u->d.file));
}

/*
 * The mount may only detect now that the old name is wrong. If its revocation is late, that name
 * may have led to the second try too, so ESTALE is allowed for a second (mount-heuristics.md).
 */
static int reopen(struct user *u)
{
    int err = reopen_once(u);

    if (err != -ESTALE)
        return err;
    await_caches();
    if (path_revoked_us(u->path) < u->d.opened_us + REVOCATION_WAIT_US)
        return err;
    tally_add(TOPIC_EXCUSE, "reopens that get ESTALE after a late revocation", 1);
    return reopen_once(u);
}

static void open_for_user(void *arg)
{
    struct user *u = arg;
    struct program *p = u->program;

    if (chance(300))
        vt_sleep(draw_scale(1, 20 * VT_MS));
    require_success(p, u->path != NULL ? reopen(u) : do_open(p, u->d.key.text, O_RDWR, &u->d));
}

static void make_inodes(struct program *other, struct session *s, struct subject_file *f)
{
    struct key first = f->key;

    upload(f, 'o');
    if (chance(400)) {
        struct program *p = program_new(s);
        struct file_info info;

        require_success(p, do_open(p, f->key.text, O_RDONLY, &f->old_reader));
        buf_add_span(&f->old_bytes, buf_span(&f->bytes));
        upload(f, 'n');
        await_caches();
        /* A writer that reopened the reader's inode would take the reader along. */
        require_success(p, do_stat(p, f->key.text, &info));
    }
    f->n_users = (unsigned)draw_between(2, USERS_MAX);
    for (unsigned i = 0; i < f->n_users; i++) {
        struct user *u = &f->users[i];
        struct program *p = u->program = program_new(s);

        if (i == f->n_users - 1 && chance(700))
            break;
        require_success(p, VETTED(p, f->key, sys_open_path(&p->task, f->key.text, &u->path)));
        f->has_returned |= i == 1 && chance(400);
        rename_elsewhere(other, f,
                         i == 1 && f->has_returned ? first : key_of("%s.%u", first.text, i));
    }
}

static void meet_on(struct program *other, struct session *s, struct subject_file *f)
{
    struct buf stored = {0};

    make_inodes(other, s, f);
    await_caches(); /* until then, an open of an old inode looks like one by its old name */
    for (struct user *u = f->users; u < f->users + f->n_users; u++) {
        u->d = (struct descriptor){u->program, .key = f->key, .is_writable = true};
        fork_call(open_for_user, u);
        if (f->has_returned) /* an inode remembers only one thread's second try (retries.h) */
            join_all();
    }
    join_all();
    if (f->old_reader.file != NULL)
        require_bytes(&f->old_reader, &f->old_bytes);
    for (unsigned i = 0; i < f->n_users; i++) {
        f->bytes.data[i] = (uint8_t)('0' + i);
        sys_seek(f->users[i].d.file, i);
        require_success(f->users[i].program,
                        do_write(&f->users[i].d, span_of(f->bytes.data + i, 1)));
        for (struct user *u = f->users; u < f->users + f->n_users; u++)
            require_bytes(&u->d, &f->bytes);
    }
    if (f->old_reader.file != NULL) {
        require_bytes(&f->old_reader, &f->old_bytes);
        require_success(f->old_reader.program, do_close(&f->old_reader));
    }
    for (struct user *u = f->users; u < f->users + f->n_users; u++) {
        require_success(u->program, do_close(&u->d));
        sys_close_path(u->path);
    }
    require_success(other, read_file(other, f->key.text, &stored));
    REQUIRE(DURABLE, span_eq(buf_span(&stored), buf_span(&f->bytes)), "%s has lost a write",
            f->key.text);
    require_success(other, do_remove(other, f->key.text));
    buf_fini(&stored);
}

/*
 * The mount itself moves an open file's data, by a link that it removes again. Others then use that
 * name so often that the note of the move is lost (limits.md, Rare exceptions).
 */
static void idle_after_own_link(struct program *other, struct session *s)
{
    struct key key = key_of(PAIRS_DIR "/idle"), link = key_of(PAIRS_DIR "/idle.link");
    struct program *p = program_new(s);
    struct file_info info;
    struct descriptor d;

    put_value(key, span_str("old"));
    require_success(p, do_open(p, key.text, O_RDWR, &d));
    require_success(p, do_link(p, key.text, link.text));
    require_success(p, do_remove(p, link.text));
    await_caches();
    net_set_stream_lag(s->seat->machine, 700 * VT_MS); /* a report would lead it to the note */
    for (unsigned i = 0; i <= NOTES_MAX; i++) {
        put_value(link, span_str("another file"));
        require_success(other, do_rename(other, link.text, key_of("%s%u", link.text, i).text, 0));
    }
    net_set_stream_lag(s->seat->machine, 0);
    require_success(p, VETTED(p, key, sys_fstat(d.file, &info)));
    REQUIRE(CONSISTENT, info.n_links == 1, "%s shows %u links", key.text, info.n_links);
    require_success(p, do_write(&d, span_str("new")));
    require_success(p, do_close(&d));
    REQUIRE(DURABLE, has_value(key, span_str("new")), "%s has lost a write", key.text);
}

void meet_through_several_inodes(struct program *checker)
{
    struct session *s = mount_partner(MODE_DEFAULT);

    for (unsigned i = 0; i < N_FILES; i++) {
        struct subject_file f = {.key = key_of(PAIRS_DIR "/inodes%u", i)};

        meet_on(checker, s, &f);
        buf_fini(&f.bytes);
        buf_fini(&f.old_bytes);
    }
    if (chance(300))
        idle_after_own_link(checker, s);
    session_stop(s, false);
    session_await_end(s);
    tally_add(TOPIC_WORKLOAD, "pairs: several inodes", 1);
}
