/* files.c - files whose whole contents change: by `command > file` or PUT, and by a rename. */
#include "tests/whole/workloads/workload.h"

#define N_FILES 2U
#define OPENS_MAX 6U

struct files {
    struct site site;
    struct register_model contents[N_FILES];
    /* O_TRUNC shows at once within a mount, so its programs take turns. By machine: a bit set. */
    unsigned in_use[VT_MACHINES_MAX];
    unsigned n_drafts;
};

static struct key name_of(const struct files *f, unsigned i)
{
    return key_of("%sfile%u", f->site.dir.text, i);
}

static unsigned draw_file(void)
{
    return (unsigned)draw_between(0, N_FILES - 1);
}

static struct change *begin_change(struct files *f, unsigned i, struct program *p)
{
    return register_begin(&f->contents[i], p->session, draw_value_len(SIZE_MAX));
}

static void set_up(void *model, struct program *p)
{
    struct files *f = model;

    for (unsigned i = 0; i < N_FILES; i++) {
        struct change *c = register_begin(&f->contents[i], p->session, CHANGE_LEN_MIN);
        struct descriptor d;

        require_success(p, do_open(p, name_of(f, i).text, O_WRONLY | O_CREAT, &d));
        require_success(p, close_with_change(&d, c, write_change(&d, c, true)));
    }
}

static void check_one(struct files *f, unsigned i, struct program *p)
{
    struct key key = name_of(f, i);
    struct view v = view_begin(p, key.text);
    struct buf bytes = {0};
    int err = read_file(p, key.text, &bytes);

    REQUIRE(ATOMIC, err != -ENOENT, "%s has vanished", key.text);
    if (!(p->session != NULL && may_be_misled(p, key.text, err)) && succeeded(p, err))
        (void)register_check(&f->contents[i], &v, buf_span(&bytes));
    buf_fini(&bytes);
}

static void check(void *model, struct program *p)
{
    for (unsigned i = 0; i < N_FILES; i++)
        check_one(model, i, p);
}

/* --- overwriting --- */

static void overwrite(struct files *f, unsigned i, struct program *p)
{
    struct change *c = begin_change(f, i, p);
    struct descriptor d;
    int err;

    f->contents[i].is_overwritten = true;
    c->written_us = VT_NEVER; /* the file is empty before the open has returned */
    err = do_open(p, name_of(f, i).text, O_WRONLY | O_TRUNC, &d);
    if (!succeeded(p, err)) {
        c->written_us = 0;
        return;
    }
    if (chance(100))
        world_sleep(draw_scale(VT_MS, 2 * VT_S));
    err = write_change(&d, c, true);
    if (err == 0)
        c->written_us = vt_now();
    (void)succeeded(p, err);
    linger();
    (void)close_with_change(&d, c, err);
}

static void overwrite_or_read(void *model, struct program *p)
{
    struct files *f = model;
    unsigned i = draw_file(), *in_use = &f->in_use[p->session->seat->machine->number];

    if (*in_use & 1U << i)
        return;
    *in_use |= 1U << i;
    if (chance(500))
        overwrite(f, i, p);
    else
        check_one(f, i, p);
    *in_use &= ~(1U << i);
}

static void put_or_get(void *model, struct program *p)
{
    unsigned i = draw_file();

    if (chance(500))
        (void)succeeded(p, http_store(p, name_of(model, i).text, begin_change(model, i, p), false));
    else
        check_one(model, i, p);
}

const struct workload overwrites = {"overwrites",      AREA_SHARED, sizeof(struct files), set_up,
                                    overwrite_or_read, put_or_get,  .check = check};

/* --- replacing --- */

static void replace(struct files *f, unsigned i, struct program *p)
{
    struct key draft = key_of("%sdraft%u", f->site.dir.text, f->n_drafts++);
    struct change *c = begin_change(f, i, p);
    struct buf bytes = {0};
    int err;

    change_encode(c, &bytes);
    err = create_file(p, draft.text, chance(500) ? O_EXCL : O_TRUNC, buf_span(&bytes));
    buf_fini(&bytes);
    if (!succeeded(p, err))
        return;
    linger();
    c->begun_us = vt_now(); /* no reader can see it before the rename */
    err = do_rename(p, draft.text, name_of(f, i).text, 0);
    if (!may_be_misled(p, name_of(f, i).text, err) && succeeded(p, err))
        change_acknowledge(c);
}

static void list(struct files *f, struct program *p)
{
    struct buf names = {0};

    if (succeeded(p, do_list(p, f->site.dir.text, &names)))
        REQUIRE(AVAILABLE, has_name(&names, "file0") && has_name(&names, "file1"),
                "a listing of %s lacks a name that has always existed", f->site.dir.text);
    buf_fini(&names);
}

/* Unlike a reader's, a writer's open needs a round after its lookup, in which the file may go. */
static void open_repeatedly(struct files *f, unsigned i, struct program *p)
{
    struct key key = name_of(f, i);

    for (uint64_t n = draw_between(1, OPENS_MAX); n > 0; n--) {
        struct descriptor d;
        int err = do_open(p, key.text, chance(500) ? O_RDWR : O_WRONLY | O_APPEND, &d);

        REQUIRE(ATOMIC, err != -ENOENT, "%s has vanished", key.text);
        if (may_be_misled(p, key.text, err) || !succeeded(p, err))
            return;
        (void)succeeded(p, do_close(&d));
    }
}

static void replace_or_read(void *model, struct program *p)
{
    if (chance(100))
        list(model, p);
    else if (chance(450))
        replace(model, draw_file(), p);
    else if (chance(400))
        open_repeatedly(model, draw_file(), p);
    else
        check_one(model, draw_file(), p);
}

static void get(void *model, struct program *p)
{
    check_one(model, draw_file(), p);
}

const struct workload replacements = {"replacements",  ANY_AREA, sizeof(struct files), set_up,
                                      replace_or_read, get,      .check = check};
