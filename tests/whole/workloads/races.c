/* races.c - on each beat, programs race to take one new name, in one of several ways. */
#include <stdio.h>

#include "tests/whole/checks/lapses.h"
#include "tests/whole/workloads/workload.h"

#define ROUNDS_MAX 1024U

struct round {
    unsigned n_begun, n_won, n_lost;
    uint64_t begun_us;
};

struct contest {
    struct site site;
    struct round rounds[ROUNDS_MAX];
    unsigned n_drafts;
};

static struct key name_of(const struct contest *c, unsigned round)
{
    return key_of("%sround%u", c->site.dir.text, round);
}

static void set_up(void *model, struct program *p)
{
    (void)model, (void)p;
}

static int take_by_open(struct program *p, const char *key)
{
    struct descriptor d;
    int err = do_open(p, key, O_WRONLY | O_CREAT | O_EXCL, &d);

    if (err == 0)
        (void)succeeded(p, do_close(&d));
    return err;
}

static int take_by_rename(struct contest *c, struct program *p, const char *key)
{
    struct key draft = key_of("%sdraft%u", c->site.dir.text, c->n_drafts++);
    int err = create_file(p, draft.text, O_EXCL, span_str("draft\n"));

    return succeeded(p, err) ? do_rename(p, draft.text, key, RENAME_NOREPLACE) : err;
}

static int take_by_put(struct program *p, const char *key)
{
    struct net_response r;
    int err = do_http(p, (struct http_call){"PUT", key, .headers = "If-None-Match: *\n"}, &r);

    net_response_fini(&r);
    return err;
}

/* limits.md, Two clients race: "a file and a directory of one name" may both succeed. */
static void step(void *model, struct program *p)
{
    struct contest *c = model;
    unsigned i = (unsigned)(vt_now() / world.beat_us % ROUNDS_MAX);
    struct round *r = &c->rounds[i];
    struct key key = name_of(c, i);
    bool is_directory = i % 3 == 0;
    int err;

    if (is_directory && p->session == NULL)
        return;
    if (r->n_begun++ == 0)
        r->begun_us = vt_now();
    if (p->session == NULL)
        err = take_by_put(p, key.text);
    else if (is_directory)
        err = do_mkdir(p, key.text);
    else
        err = chance(600) ? take_by_open(p, key.text) : take_by_rename(c, p, key.text);
    if (err == -EEXIST)
        r->n_lost++;
    else
        r->n_won += succeeded(p, err);
    REQUIRE(ATOMIC, (r->n_won <= 1 || may_any_have_lapsed(r->begun_us)) && r->n_lost < r->n_begun,
            "%u of %u programs have taken %s", r->n_won, r->n_begun, key.text);
}

static void check_at_end(void *model, struct program *p)
{
    const struct contest *c = model;
    struct buf names = {0};

    require_success(p, do_list(p, c->site.dir.text, &names));
    for (unsigned i = 0; i < ROUNDS_MAX; i++)
        if (c->rounds[i].n_won + c->rounds[i].n_lost > 0 &&
            !may_any_have_lapsed(c->rounds[i].begun_us))
            REQUIRE(DURABLE, has_name(&names, key_of("round%u%s", i, i % 3 == 0 ? "/" : "").text),
                    "%s is lost", name_of(c, i).text);
    buf_fini(&names);
}

const struct workload races = {"races", AREA_SHARED, sizeof(struct contest),      set_up,
                               step,    step,        .check_at_end = check_at_end};
