/* expiry.c - HTTP clients store and renew keys with a ttl, which must expire, but not early. */
#include "tests/whole/workloads/workload.h"

#define N_KEYS 6U
#define TTL_MAX_S 6U
#define LATENESS_MAX_US (30 * VT_S)

struct expiring {
    struct site site;
    struct {
        unsigned ttl_s;
        uint64_t put_us;  /* when the latest acknowledged PUT began; 0: there is none */
        bool is_in_doubt; /* a PUT may yet take effect, with an expiry time that has passed */
    } keys[N_KEYS];
};

static struct key name_of(const struct expiring *e, unsigned i)
{
    return key_of("%skey%u", e->site.dir.text, i);
}

static void set_up(void *model, struct program *p)
{
    (void)p;
    for (unsigned i = 0; i < N_KEYS; i++)
        ((struct expiring *)model)->keys[i].ttl_s = (unsigned)draw_between(1, TTL_MAX_S);
}

static int request(struct program *p, const char *method, struct key key, const char *query)
{
    struct net_response r;
    int err = do_http(p, (struct http_call){method, key.text, .query = query}, &r);

    net_response_fini(&r);
    return err;
}

static void put(struct expiring *e, unsigned i, struct program *p)
{
    uint64_t begun_us = vt_now();

    if (e->keys[i].is_in_doubt)
        return;
    e->keys[i].is_in_doubt = true;
    if (succeeded(p, request(p, "PUT", name_of(e, i), key_of("?ttl=%u", e->keys[i].ttl_s).text))) {
        e->keys[i].put_us = begun_us;
        e->keys[i].is_in_doubt = false;
    }
}

static void get(struct expiring *e, unsigned i, struct program *p)
{
    uint64_t put_us = e->keys[i].put_us;
    int err = request(p, "GET", name_of(e, i), NULL);
    uint64_t error_us = world_expiry_error_us(put_us);

    if (err != -ENOENT)
        (void)succeeded(p, err);
    else if (put_us != 0 && error_us != VT_NEVER)
        REQUIRE(EXPIRY, vt_now() + error_us >= put_us + e->keys[i].ttl_s * VT_S,
                "%s is gone %.3f s after a PUT with ttl=%u", name_of(e, i).text,
                (double)(vt_now() - put_us) / 1e6, e->keys[i].ttl_s);
}

static void step(void *model, struct program *p)
{
    (chance(350) ? put : get)(model, (unsigned)draw_between(0, N_KEYS - 1), p);
}

static void check_at_end(void *model, struct program *p)
{
    const struct expiring *e = model;
    uint64_t until_us = vt_now() + TTL_MAX_S * VT_S + LATENESS_MAX_US;
    struct buf names = {0};

    /* http.md, Expiry: a key "written while they were a day ahead lives a day longer". */
    for (unsigned i = 0; episode_touches(&world.clocks_ahead, 0) && i < N_KEYS; i++) {
        int err = do_remove(p, name_of(e, i).text);

        require_success(p, err == -ENOENT ? 0 : err);
    }
    for (;; vt_sleep(VT_S)) {
        buf_clear(&names);
        require_success(p, do_list(p, e->site.dir.text, &names));
        REQUIRE(EXPIRY, names.len == 0 || vt_now() < until_us, "%s%s does not expire",
                e->site.dir.text, (const char *)names.data);
        if (names.len == 0)
            break;
    }
    buf_fini(&names);
}

const struct workload expiry = {"expiry",
                                AREA_SHARED,
                                sizeof(struct expiring),
                                set_up,
                                .step_over_http = step,
                                .check_at_end = check_at_end};
