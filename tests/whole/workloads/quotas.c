/* quotas.c - clients fill a directory that has a quota, and delete from it. */
#include <jansson.h>
#include <string.h>

#include "tests/whole/machines/nodes.h"
#include "tests/whole/workloads/workload.h"

#define QUOTA_LEN (200U << 10)
#define FILE_LEN_MAX (40U << 10)
#define COUNT_LAG_US (30 * VT_S) /* at most, after the faults */

struct limited {
    struct site site;
    unsigned n_files;
    uint64_t offered_len; /* of all files, so no count can be higher */
};

static struct key name_of(const struct limited *l, uint64_t i)
{
    return key_of("%sfile%u", l->site.dir.text, (unsigned)i);
}

static void set_up(void *model, struct program *p)
{
    const struct limited *l = model;

    (void)p;
    REQUIRE(QUOTAS, kvctl(NULL, "quota set %s --bytes %u", l->site.dir.text, QUOTA_LEN) == 0,
            "kvctl cannot set a quota");
}

static int store(struct limited *l, struct program *p, size_t len)
{
    static uint8_t bytes[QUOTA_LEN + 1];
    struct key key = name_of(l, l->n_files++);
    struct net_response r = {0};
    int err;

    memset(bytes, 'q', len);
    l->offered_len += len;
    if (p->session != NULL)
        return create_file(p, key.text, O_EXCL, span_of(bytes, len));
    err = do_http(p, (struct http_call){"PUT", key.text, .body = span_of(bytes, len)}, &r);
    net_response_fini(&r);
    return err;
}

static int delete (struct limited *l, struct program *p)
{
    struct key key = name_of(l, draw_between(l->n_files > 10 ? l->n_files - 10 : 0, l->n_files));
    struct net_response r = {0};
    int err = p->session != NULL ? do_remove(p, key.text)
                                 : do_http(p, (struct http_call){"DELETE", .key = key.text}, &r);

    net_response_fini(&r);
    return err == -ENOENT ? 0 : err;
}

/* mount.md, Open files: "Writers get `ESTALE`" if another client deletes their file. */
static void step(void *model, struct program *p)
{
    struct limited *l = model;
    bool stores = chance(600);
    int err = stores ? store(l, p, draw_between(1, FILE_LEN_MAX)) : delete (l, p);

    if (err == -EDQUOT)
        REQUIRE(QUOTAS, stores && l->offered_len > QUOTA_LEN, "%s is refused within the quota",
                p->call);
    else if (err != -ESTALE || !stores ||
             !file_has_met(program_file(p), FILE_REMOVED, p->session, p->step_us))
        (void)succeeded(p, err);
}

static uint64_t sum_sizes(const struct limited *l, struct program *p)
{
    struct buf names = {0};
    uint64_t sum = 0;

    require_success(p, do_list(p, l->site.dir.text, &names));
    for (size_t at = 0; at < names.len; at += strlen((const char *)names.data + at) + 1) {
        struct file_info info;

        require_success(p,
                        do_stat(p, key_of("%s%s", l->site.dir.text, names.data + at).text, &info));
        sum += info.size;
    }
    buf_fini(&names);
    return sum;
}

static uint64_t fetch_usage(struct program *client)
{
    struct net_response r;
    json_int_t len = -1;
    json_t *root;

    require_success(client, do_http(client, (struct http_call){"GET", .key = "/quotas"}, &r));
    root = json_loadb((const char *)r.body.data, r.body.len, 0, NULL);
    (void)json_unpack(root, "{s:[{s:I}]}", "quotas", "bytes", &len);
    json_decref(root);
    net_response_fini(&r);
    return (uint64_t)len;
}

static void check_at_end(void *model, struct program *p)
{
    struct program *client = program_new(NULL);
    uint64_t until_us = vt_now() + COUNT_LAG_US, len = sum_sizes(model, p), counted;

    while ((counted = fetch_usage(client)) != len && vt_now() < until_us)
        vt_sleep(VT_S);
    REQUIRE(QUOTAS, counted == len, "the nodes count %lld bytes, but the files have %llu",
            (long long)counted, (unsigned long long)len);
    REQUIRE(QUOTAS, store(model, client, QUOTA_LEN + 1) == -EDQUOT && sum_sizes(model, p) == len,
            "a value larger than the quota is not refused");
}

const struct workload quotas = {"quotas", AREA_SHARED, sizeof(struct limited),      set_up,
                                step,     step,        .check_at_end = check_at_end};
