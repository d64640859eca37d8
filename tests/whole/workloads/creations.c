/* creations.c - programs create files and sync their directory, so the names must then exist. */
#include "tests/whole/workloads/workload.h"

#define FILES_MAX 128U

struct created {
    struct site site;
    uint64_t synced_us[FILES_MAX]; /* 0: not yet */
    unsigned n_files;
};

static struct key name_of(const struct created *c, unsigned i)
{
    return key_of("%sfile%u", c->site.dir.text, i);
}

static void set_up(void *model, struct program *p)
{
    (void)model, (void)p;
}

/* The file is still open during the sync, as a database's new log is. */
static void create(struct created *c, struct program *p)
{
    unsigned i = c->n_files++;
    struct descriptor d;

    if (!succeeded(p, do_open(p, name_of(c, i).text, O_WRONLY | O_CREAT, &d)))
        return;
    if (succeeded(p, do_sync_directory(p, c->site.dir.text)))
        c->synced_us[i] = vt_now();
    world_sleep(draw_between(0, 4 * world.think_us));
    (void)succeeded(p, do_close(&d));
}

static bool must_exist(const struct created *c, unsigned i, uint64_t horizon_us)
{
    return c->synced_us[i] != 0 && c->synced_us[i] < horizon_us;
}

static void check_newest(void *model, struct program *p)
{
    const struct created *c = model;
    struct view v = view_begin(p, c->site.dir.text);
    unsigned n = c->n_files;
    struct buf bytes = {0};
    int err;

    while (n > 0 && !must_exist(c, n - 1, v.horizon_us))
        n--;
    if (n == 0)
        return;
    err = read_file(p, name_of(c, n - 1).text, &bytes);
    REQUIRE(v.guarantee, err != -ENOENT, "%s is missing, although its directory was synced",
            name_of(c, n - 1).text);
    (void)succeeded(p, err);
    buf_fini(&bytes);
}

static void step(void *model, struct program *p)
{
    struct created *c = model;

    if (c->n_files < FILES_MAX && chance(300))
        create(c, p);
    else
        check_newest(c, p);
}

static void check_at_end(void *model, struct program *p)
{
    const struct created *c = model;
    struct buf names = {0};

    require_success(p, do_list(p, c->site.dir.text, &names));
    for (unsigned i = 0; i < c->n_files; i++)
        if (must_exist(c, i, VT_NEVER))
            REQUIRE(DURABLE, has_name(&names, key_of("file%u", i).text), "%s is lost",
                    name_of(c, i).text);
    buf_fini(&names);
}

const struct workload creations = {"creations", ANY_AREA,     sizeof(struct created), set_up,
                                   step,        check_newest, check_newest,           check_at_end};
