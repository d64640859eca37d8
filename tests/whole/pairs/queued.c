/*
 * queued.c - a mount that is cut off changes files and closes them, which fails. Other clients then
 * change each file. Once the mount is back, its data must be stored, or be logged as discarded,
 * exactly as docs/guide/mount.md (Durability), limits.md (Overwrites) and outages.md say.
 */
#include "tests/whole/checks/discards.h"
#include "tests/whole/machines/mounts.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"

#define N_FILES 12U
#define RIVAL_STEPS_MAX 2U
#define RIVAL_MODE 0604U
#define RETRY_WAIT_US (20 * VT_S)

enum own_change { OWN_PATCH, OWN_APPEND, OWN_OVERWRITE };

enum rival_step {
    RIVAL_CHMODS,
    RIVAL_RENAMES,
    RIVAL_LINKS,
    RIVAL_PATCHES,
    RIVAL_APPENDS,
    RIVAL_OVERWRITES,
    RIVAL_REPLACES,
    RIVAL_DELETES, /* and makes a new file */
};

struct queued {
    struct key first_key, key; /* before and after the rival's steps */
    struct program *writer, *rival;
    struct descriptor d;
    enum own_change change;
    struct buf own;    /* what the writer has written; a patch is the file's first byte */
    struct buf stored; /* without that */
    bool is_discarded, has_mode;
};

static struct queued files[N_FILES];

static void open_for_change(void *arg)
{
    static const int flags[] = {[OWN_PATCH] = O_RDWR,
                                [OWN_APPEND] = O_WRONLY | O_APPEND,
                                [OWN_OVERWRITE] = O_RDWR | O_TRUNC};
    struct queued *f = arg;

    require_success(f->writer, do_open(f->writer, f->key.text, flags[f->change], &f->d));
}

static void write_and_close(void *arg)
{
    struct queued *f = arg;

    if (f->change == OWN_PATCH)
        buf_u8(&f->own, (uint8_t)~f->stored.data[0]);
    else
        add_random_bytes(&f->own, draw_scale(8, 5000));
    require_success(f->writer, do_write(&f->d, buf_span(&f->own)));
    REQUIRE(DURABLE, !succeeded(f->writer, do_close(&f->d)),
            "the close of %s succeeds without a quorum", f->key.text);
}

/* --- the rival --- */

static void write_in_place(struct queued *f, enum rival_step step)
{
    size_t at = step == RIVAL_PATCHES ? f->stored.len - 1 : f->stored.len;
    struct descriptor d;

    if (step == RIVAL_PATCHES)
        f->stored.data[at]++;
    else
        add_random_bytes(&f->stored, 8);
    require_success(f->rival, do_open(f->rival, f->key.text,
                                      O_WRONLY | (step == RIVAL_APPENDS ? O_APPEND : 0), &d));
    sys_seek(d.file, at);
    require_success(f->rival, do_write(&d, span_of(f->stored.data + at, f->stored.len - at)));
    require_success(f->rival, do_close(&d));
    /* "... unless somebody else has written the file by then" */
    f->is_discarded |= f->change == OWN_OVERWRITE;
}

static void write_anew(struct queued *f, enum rival_step step)
{
    struct key draft = key_of("%s.draft", f->key.text);
    struct program *p = f->rival;

    buf_clear(&f->stored);
    add_random_bytes(&f->stored, draw_scale(16, 5000));
    if (step == RIVAL_DELETES)
        require_success(p, do_remove(p, f->key.text));
    require_success(p, create_file(p, (step == RIVAL_REPLACES ? draft : f->key).text, O_TRUNC,
                                   buf_span(&f->stored)));
    if (step == RIVAL_REPLACES)
        require_success(p, do_rename(p, draft.text, f->key.text, 0));
    f->is_discarded = true;
    f->has_mode &= step == RIVAL_OVERWRITES;
}

static void take_step(struct queued *f, enum rival_step step)
{
    struct key to = key_of("%s.moved", f->key.text);
    struct program *p = f->rival;

    if (step == RIVAL_CHMODS) {
        require_success(p,
                        VETTED(p, f->key, sys_chmod(BY_PATH(&p->task, f->key.text), RIVAL_MODE)));
        f->has_mode = true;
    } else if (step == RIVAL_RENAMES) {
        require_success(p, do_rename(p, f->key.text, to.text, 0));
        f->key = to;
    } else if (step == RIVAL_LINKS) {
        require_success(p, do_link(p, f->key.text, to.text));
        require_success(p, do_remove(p, f->key.text));
        f->key = to;
    } else {
        (step <= RIVAL_APPENDS ? write_in_place : write_anew)(f, step);
    }
}

static void change_as_rival(void *arg)
{
    for (uint64_t n = draw_between(0, RIVAL_STEPS_MAX); n > 0; n--)
        take_step(arg, (enum rival_step)draw_between(RIVAL_CHMODS, RIVAL_DELETES));
}

/* --- checking --- */

static void check(void *arg)
{
    struct queued *f = arg;
    const struct session *s = f->writer->session;
    struct file_ref file = {span_str(f->first_key.text), s->started_us};
    struct file_info st;

    if (!f->is_discarded && f->change == OWN_PATCH)
        f->stored.data[0] = f->own.data[0];
    else if (!f->is_discarded && f->change == OWN_APPEND)
        buf_add_span(&f->stored, buf_span(&f->own));
    else if (!f->is_discarded)
        buf_set(&f->stored, buf_span(&f->own));
    REQUIRE(DURABLE, has_value(f->key, buf_span(&f->stored)),
            "%s %s change %d, whose close has failed", f->key.text,
            f->is_discarded ? "has lost the rival's data to" : "lacks, or is damaged by,",
            f->change);
    REQUIRE(DURABLE, !f->is_discarded || discard_explains(s, file, -EIO),
            "the data of %s is discarded without a message", f->first_key.text);
    require_success(f->rival, do_stat(f->rival, f->key.text, &st));
    REQUIRE(DURABLE, !f->has_mode || (st.mode & 0777) == RIVAL_MODE, "%s has lost its mode",
            f->key.text);
    if (!span_eq(span_str(f->key.text), file.key))
        REQUIRE(ATOMIC, do_stat(f->rival, f->first_key.text, &st) == -ENOENT,
                "a retried write brings %s back", f->first_key.text);
    buf_fini(&f->own);
    buf_fini(&f->stored);
}

static void for_all_files(void (*fn)(void *))
{
    for (unsigned i = 0; i < N_FILES; i++)
        fork_call(fn, &files[i]);
    join_all();
}

void change_queued_files(struct program *checker)
{
    struct session *s = mount_partner(MODE_DEFAULT);

    for (struct queued *f = files; f < files + N_FILES; f++) {
        f->first_key = f->key = key_of(PAIRS_DIR "/queued%u", (unsigned)(f - files));
        f->writer = program_new(s);
        f->rival = program_new(checker->session);
        f->change = (enum own_change)draw_between(OWN_PATCH, OWN_OVERWRITE);
        add_random_bytes(&f->stored, chance(300) ? 100U << 10 : draw_scale(16, 9000));
        put_value(f->key, buf_span(&f->stored));
    }
    for_all_files(open_for_change);
    cut_off(s->seat);
    for_all_files(write_and_close);
    for_all_files(change_as_rival);
    reconnect(s->seat);
    vt_sleep(RETRY_WAIT_US);
    for_all_files(check);
    session_stop(s, false);
    session_await_end(s);
    tally_add(TOPIC_WORKLOAD, "pairs: queued files", 1);
}
