/* dates.c - an HTTP client has the date of a value that was overwritten before the faults. */
#include "tests/whole/workloads/workload.h"

struct page {
    struct site site;
    char old_date[40];
};

static int request(const struct page *page, struct program *p, const char *method,
                   const char *condition, struct net_response *out)
{
    struct key key = key_of("%spage", page->site.dir.text), headers = {""};

    if (condition != NULL)
        headers = key_of("%s: %s\n", condition, page->old_date);
    return do_http(p, (struct http_call){method, key.text, .headers = headers.text}, out);
}

static void set_up(void *model, struct program *p)
{
    struct program *client = program_new(NULL);
    struct page *page = model;
    struct net_response r;

    (void)p;
    require_success(client, request(page, client, "PUT", NULL, &r));
    net_response_fini(&r);
    require_success(client, request(page, client, "GET", NULL, &r));
    REQUIRE(DATES, net_response_header(&r, "Last-Modified", page->old_date, sizeof(page->old_date)),
            "a key has no date");
    net_response_fini(&r);
    vt_sleep(2 * VT_S);
    require_success(client, request(page, client, "PUT", NULL, &r));
    net_response_fini(&r);
}

static void check_at_end(void *model, struct program *p)
{
    struct net_response r;
    int err = request(model, program_new(NULL), "PUT", "If-Unmodified-Since", &r);

    (void)p;
    net_response_fini(&r);
    /* disasters.md: after `--clock-wait`, "the nodes take the wrong date for the right one". */
    if (world.clock_wait_s == 0 || !world_may_trust_wrong_time(0))
        REQUIRE(DATES, err == -EEXIST, "a writer with an old date overwrites a newer value");
}

const struct workload dates = {"dates", AREA_SHARED, sizeof(struct page), set_up,
                               .check_at_end = check_at_end};
