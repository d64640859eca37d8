/*
 * moves.c - programs race to rename one log, or the directory that it is in, and append to it
 * through descriptors that the renames overtake.
 *
 * Each rename takes a new name with a higher number, so a scan of the names in that order must meet
 * the item, however it moves meanwhile.
 */
#include <stdio.h>
#include <string.h>

#include "common/base/minmax.h"
#include "tests/whole/checks/history.h"
#include "tests/whole/checks/lapses.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/workloads/workload.h"

#define NAMES_MAX 2048U
#define N_SIBLINGS 4U /* of the log, in a directory that moves */
#define LINE_LEN_MAX 20000U

struct moving {
    struct site site;
    bool is_directory;
    struct log_model log;
    unsigned n_names;
    unsigned latest_left;        /* the old name of the rename that has returned last */
    unsigned first;              /* it has had this name, so it can have no earlier one */
    uint64_t left_us[NAMES_MAX]; /* when a successful rename of each name began; or 0 */
};

/* Names alternate between two directories, though not regularly. */
static struct key name_of(const struct moving *m, unsigned i)
{
    return key_of("%s%s/item%u", m->site.dir.text, rng_mix(i) % 2 ? "left" : "right", i);
}

static struct key log_at(const struct moving *m, unsigned i)
{
    return key_of("%s%s", name_of(m, i).text, m->is_directory ? "/log" : "");
}

static void set_up(struct moving *m, struct program *p)
{
    m->n_names = 1;
    require_success(p, do_mkdir(p, key_of("%sleft", m->site.dir.text).text));
    require_success(p, do_mkdir(p, key_of("%sright", m->site.dir.text).text));
    if (m->is_directory)
        require_success(p, do_mkdir(p, name_of(m, 0).text));
    for (unsigned i = 0; m->is_directory && i < N_SIBLINGS; i++)
        require_success(p, create_file(p, key_of("%s/file%u", name_of(m, 0).text, i).text, 0,
                                       span_str("sibling\n")));
    require_success(p, create_file(p, log_at(m, 0).text, 0, span_of(NULL, 0)));
}

/*
 * caching.md, nocto: absent names are cached. failover.md: a former holder reads "old data".
 * writebehind.md, Conflicts: "The order of the changes is no longer guaranteed".
 */
static bool sees_all(const struct moving *m, const struct program *p)
{
    return p->session->seat->mode != MODE_NOCTO && !history_has_upset(m->site.dir.text) &&
           (m->site.area->kind == AREA_SHARED || m->site.area->latest == p->session);
}

/*
 * limits.md, The old path: a call fails with `ESTALE` after "a second rename", or after one if the
 * directory "was also renamed earlier, and the calling thread has not used it since". This checks
 * the latest call, on name i.
 */
static bool may_be_refused(const struct moving *m, unsigned i, const struct program *p, int err)
{
    struct key marker = key_of("%s/", name_of(m, i).text);
    struct file_ref dir = {span_str(marker.text), earlier_by(p->named_us, OLD_PATH_US)};
    bool has_met_two = err == -ESTALE && count_renames(dir, p->session, p->named_us) >= 1 &&
                       count_renames(dir, p->session, min_u64(dir.since_us, p->visited_us)) >= 2;

    tally_add(TOPIC_EXCUSE, "calls that got ESTALE amid two renames", has_met_two);
    return has_met_two || may_be_misled(p, log_at(m, i).text, err);
}

/*
 * stat may be a second behind, so this opens each name. Returns the number of the one at which the
 * item was, or a negative one.
 */
static int find(struct moving *m, struct program *p)
{
    unsigned i = may_any_have_lapsed(0) ? 0 : m->first; /* renames may be lost */
    uint64_t begun_us = vt_now();
    bool is_complete = true;

    for (; i < m->n_names; i++) {
        struct descriptor d;
        int err = do_open(p, log_at(m, i).text, O_RDONLY, &d);

        is_complete &= err != -ESTALE;
        if (err == -ENOENT || may_be_refused(m, i, p, err))
            continue;
        if (!succeeded(p, err))
            return -1;
        if (m->is_directory)
            p->visited_us = d.opened_us;
        (void)succeeded(p, do_close(&d));
        m->first = (unsigned)max_u64(m->first, i);
        return (int)i;
    }
    REQUIRE(ATOMIC, !is_complete || !sees_all(m, p) || may_any_have_lapsed(begun_us),
            "the item in %s has no name", m->site.dir.text);
    return -1;
}

/* It may have moved on since it was found. */
static bool is_still_there(const struct moving *m, unsigned at, const struct program *p, int err)
{
    return err != -ENOENT && !may_be_refused(m, at, p, err) && succeeded(p, err);
}

static void move(struct moving *m, unsigned from, struct program *p)
{
    unsigned to;

    linger();
    to = m->n_names++;
    if (!is_still_there(m, from, p,
                        do_rename(p, name_of(m, from).text, name_of(m, to).text,
                                  chance(300) ? RENAME_NOREPLACE : 0)))
        return;
    /* writebehind.md: "A crash loses the latest changes", so the next mount may repeat one. */
    REQUIRE(ATOMIC, m->left_us[from] == 0 || may_any_have_lapsed(m->left_us[from]),
            "two renames of %s succeed", name_of(m, from).text);
    m->left_us[from] = p->named_us;
    m->latest_left = from;
}

static void append(struct moving *m, unsigned at, struct program *p)
{
    struct descriptor d;

    if (!is_still_there(m, at, p, do_open(p, log_at(m, at).text, O_WRONLY | O_APPEND, &d)))
        return;
    if (chance(500))
        world_sleep(draw_scale(VT_MS, 2 * VT_S));
    append_and_close(&d, &m->log, draw_value_len(LINE_LEN_MAX));
}

static void list(struct moving *m, unsigned at, struct program *p)
{
    struct buf names = {0};

    if (is_still_there(m, at, p, do_list(p, key_of("%s/", name_of(m, at).text).text, &names)))
        for (unsigned i = 0; i < N_SIBLINGS && !history_has_upset(m->site.dir.text); i++)
            REQUIRE(ATOMIC, has_name(&names, key_of("file%u", i).text),
                    "a listing of %s lacks file%u", name_of(m, at).text, i);
    buf_fini(&names);
}

static void step(void *model, struct program *p)
{
    struct moving *m = model;
    int at = find(m, p);

    if (at < 0)
        return;
    if (chance(300) && m->n_names < NAMES_MAX)
        move(m, (unsigned)at, p);
    else if (chance(450))
        append(m, (unsigned)at, p);
    else if (m->is_directory && chance(500))
        list(m, (unsigned)at, p);
    else
        (void)is_still_there(m, at, p, read_log(p, log_at(m, (unsigned)at).text, &m->log));
}

/* Once a rename has returned, its old name has nothing for HTTP, though keys may still move. */
static void use_old_name(void *model, struct program *p)
{
    struct moving *m = model;
    unsigned i = m->latest_left;
    struct key dir = key_of("%s/", name_of(m, i).text), query = key_of("?prefix=%s", dir.text);
    struct key file = key_of("%sfile%u", dir.text, (unsigned)draw_between(0, N_SIBLINGS - 1));
    struct key source = key_of("?copy_from=%s", file.text);
    struct key copy = key_of("%scopy", m->site.dir.text);
    const struct {
        struct http_call call;
        const char *response; /* a part of it; NULL: it is 404 */
    } uses[] = {
        {{"DELETE", "/kv", .query = query.text}, "\"deleted\":0"},
        {{"GET", "/kv", .query = query.text}, "\"keys\":[]"},
        {{"DELETE", .key = file.text}, NULL},
        {{"POST", copy.text, .query = source.text}, NULL},
    };
    auto use = &uses[draw_between(0, sizeof(uses) / sizeof(uses[0]) - 1)];
    struct net_response r;
    int err;

    if (m->left_us[i] == 0 || may_any_have_lapsed(m->left_us[i]))
        return;
    err = do_http(p, use->call, &r);
    if (err != -ENOENT && succeeded(p, err) && !may_any_have_lapsed(m->left_us[i]))
        REQUIRE(ATOMIC,
                use->response != NULL &&
                    memmem(r.body.data, r.body.len, use->response, strlen(use->response)) != NULL,
                "%s finds a key in %s after its rename", use->call.method, dir.text);
    net_response_fini(&r);
}

static void check_at_end(void *model, struct program *p)
{
    struct moving *m = model;
    unsigned n_found = 0, at = 0;
    struct buf names = {0};

    require_success(p, do_list(p, key_of("%sleft/", m->site.dir.text).text, &names));
    require_success(p, do_list(p, key_of("%sright/", m->site.dir.text).text, &names));
    for (unsigned i = 0; i < m->n_names; i++) {
        if (has_name(&names, key_of("item%u%s", i, m->is_directory ? "/" : "").text)) {
            n_found++;
            at = i;
        }
    }
    buf_fini(&names);
    if (history_has_upset(m->site.dir.text))
        return;
    REQUIRE(ATOMIC, n_found == 1, "the item in %s has %u names", m->site.dir.text, n_found);
    require_success(p, read_log(p, log_at(m, at).text, &m->log));
    if (m->is_directory)
        list(m, at, p);
}

static void set_up_file(void *model, struct program *p)
{
    set_up(model, p);
}

static void set_up_directory(void *model, struct program *p)
{
    ((struct moving *)model)->is_directory = true;
    set_up(model, p);
}

const struct workload file_moves = {"renames",   ANY_AREA, sizeof(struct moving),
                                    set_up_file, step,     .check_at_end = check_at_end};
const struct workload directory_moves = {"directory-moves",
                                         ANY_AREA,
                                         sizeof(struct moving),
                                         set_up_directory,
                                         step,
                                         use_old_name,
                                         .check_at_end = check_at_end};
