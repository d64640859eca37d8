/* links.c - one log gains and loses hard links, while programs use it by any of its names. */
#include "tests/whole/checks/history.h"
#include "tests/whole/checks/lapses.h"
#include "tests/whole/workloads/workload.h"

#define NAMES_MAX 512U
#define LINE_LEN_MAX 20000U

enum name_state { NAME_IN_DOUBT, NAME_PRESENT, NAME_GONE };

struct linked {
    struct site site;
    struct log_model log;
    struct {
        enum name_state state;
        uint64_t since_us;
    } names[NAMES_MAX];
    unsigned n_names, n_present;
};

static struct key name_of(const struct linked *l, unsigned i)
{
    return key_of("%sname%u", l->site.dir.text, i);
}

static void set_state(struct linked *l, unsigned i, enum name_state state)
{
    l->n_present -= l->names[i].state == NAME_PRESENT;
    l->n_present += state == NAME_PRESENT;
    l->names[i].state = state;
    l->names[i].since_us = vt_now();
}

static void set_up(void *model, struct program *p)
{
    struct linked *l = model;

    require_success(p, create_file(p, name_of(l, 0).text, 0, span_of(NULL, 0)));
    set_state(l, l->n_names++, NAME_PRESENT);
}

static unsigned draw_present(const struct linked *l)
{
    unsigned i;

    do
        i = (unsigned)draw_between(0, l->n_names - 1);
    while (l->names[i].state != NAME_PRESENT);
    return i;
}

static bool is_known(const struct linked *l, unsigned i, uint64_t horizon_us)
{
    return l->names[i].since_us <= horizon_us && !may_any_have_lapsed(l->names[i].since_us);
}

/* Another program may have begun to remove the name, or with nocto a cache may not have it yet. */
static bool was_there(const struct linked *l, unsigned i, const struct program *p,
                      const struct view *v, int err)
{
    bool is_certain = l->names[i].state == NAME_PRESENT && is_known(l, i, v->horizon_us);

    if (!is_certain &&
        (err == -ENOENT || (p->session != NULL && may_be_misled(p, name_of(l, i).text, err))))
        return false;
    return succeeded(p, err);
}

static void add_name(struct linked *l, unsigned from, struct program *p, const struct view *v)
{
    unsigned to = l->n_names++;

    if (was_there(l, from, p, v, do_link(p, name_of(l, from).text, name_of(l, to).text)))
        set_state(l, to, NAME_PRESENT);
}

static void remove_name(struct linked *l, unsigned i, struct program *p, const struct view *v)
{
    bool is_certain = is_known(l, i, v->horizon_us);
    int err;

    set_state(l, i, NAME_IN_DOUBT);
    err = do_remove(p, name_of(l, i).text);
    if ((is_certain || err != -ENOENT) && succeeded(p, err))
        set_state(l, i, NAME_GONE);
}

static void step(void *model, struct program *p)
{
    struct linked *l = model;
    unsigned i = draw_present(l);
    struct key key = name_of(l, i);
    struct view v = view_begin(p, key.text);
    struct descriptor d;

    if (chance(250) && l->n_present < 4 && l->n_names < NAMES_MAX)
        add_name(l, i, p, &v);
    else if (chance(300) && l->n_present > 1)
        remove_name(l, i, p, &v);
    else if (chance(500))
        (void)was_there(l, i, p, &v, read_log(p, key.text, &l->log));
    else if (was_there(l, i, p, &v, do_open(p, key.text, O_WRONLY | O_APPEND, &d)))
        append_and_close(&d, &l->log, draw_value_len(LINE_LEN_MAX));
}

static void get(void *model, struct program *p)
{
    struct linked *l = model;
    unsigned i = draw_present(l);
    struct key key = name_of(l, i);
    struct view v = view_begin(p, key.text);

    (void)was_there(l, i, p, &v, read_log(p, key.text, &l->log));
}

static void check_at_end(void *model, struct program *p)
{
    struct linked *l = model;
    struct file_info info, first = {0};
    struct buf names = {0};
    unsigned n_found = 0;

    if (history_has_upset(l->site.dir.text))
        return;
    require_success(p, do_list(p, l->site.dir.text, &names));
    for (unsigned i = 0; i < l->n_names; i++) {
        struct key key = name_of(l, i);
        bool is_listed = has_name(&names, key_of("name%u", i).text);

        REQUIRE(DURABLE,
                l->names[i].state != (is_listed ? NAME_GONE : NAME_PRESENT) ||
                    !is_known(l, i, vt_now()),
                "%s is %s", key.text, is_listed ? "back" : "lost");
        if (!is_listed)
            continue;
        require_success(p, do_stat(p, key.text, &info));
        if (n_found++ == 0)
            first = info;
        REQUIRE(ATOMIC, info.ino == first.ino, "%s is another file", key.text);
        require_success(p, read_log(p, key.text, &l->log));
    }
    REQUIRE(ATOMIC, n_found > 0 && first.n_links == n_found,
            "the file in %s has %u names, but counts %u", l->site.dir.text, n_found, first.n_links);
    buf_fini(&names);
}

const struct workload links = {"links", AREA_SHARED,  sizeof(struct linked),       set_up, step,
                               get,     .check = get, .check_at_end = check_at_end};
