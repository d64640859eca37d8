/* old_readers.c - keeps files open for minutes, while only leases hold their blocks. */
#include "tests/whole/checks/old_readers.h"

#include "tests/whole/machines/nodes.h"
#include "tests/whole/workloads/workload.h"

#define N_READERS 2U
#define STILL_FULL_US (10 * VT_S) /* for which a node revokes leases after it has refused a write */

struct old_reader {
    struct descriptor descriptor;
    struct buf value;
};

static void request(const char *method, const char *key, struct span body)
{
    struct program *client = program_new(NULL);
    struct net_response r;

    require_success(client, do_http(client, (struct http_call){method, key, .body = body}, &r));
    net_response_fini(&r);
}

/* An open fetches the first MiB, so the value is longer. */
static void open_and_replace(struct program *p, const char *key, struct old_reader *r)
{
    for (uint64_t len = draw_between(1200 << 10, 2500 << 10); r->value.len < len;)
        buf_u64(&r->value, rng_next(&vt_rng));
    request("PUT", key, buf_span(&r->value));
    require_success(p, do_open(p, key, O_RDONLY, &r->descriptor));
    if (chance(300))
        require_success(p, do_remove(p, key));
    else
        request(chance(500) ? "PUT" : "DELETE", key, span_of(NULL, 0));
}

/* Nodes extend the leases of a silent mount. They must have heard of it first. */
static void suspend(struct session *s, uint64_t us)
{
    vt_sleep(EPISODE_AFTERMATH_US);
    episode_begin(&s->seat->cut_off);
    episode_begin(&s->seat->paused);
    vt_pause(s->process);
    vt_sleep(us);
    vt_resume(s->process);
    episode_end(&s->seat->paused);
    episode_end(&s->seat->cut_off);
    vt_sleep(EPISODE_AFTERMATH_US);
}

static void read_and_close(struct old_reader *r)
{
    struct descriptor *d = &r->descriptor;
    struct buf got = {0};

    REQUIRE(SAFE_TO_SHARE,
            do_read(d, r->value.len, &got) >= 0 && span_eq(buf_span(&got), buf_span(&r->value)),
            "the reader of %s has lost its version", d->key.text);
    require_success(d->program, do_close_and_release(d));
    buf_fini(&got);
    buf_fini(&r->value);
}

void check_old_readers(struct program *p)
{
    struct old_reader readers[N_READERS] = {0};
    uint64_t idle_us = draw_between(90, 130) * VT_S;

    if (episode_touches(&world.full, earlier_by(vt_now(), STILL_FULL_US)))
        vt_sleep(STILL_FULL_US);
    for (unsigned i = 0; i < N_READERS; i++)
        open_and_replace(p, key_of("held%u", i).text, &readers[i]);
    if (chance(350)) {
        suspend(p->session, idle_us);
    } else {
        if (chance(500))
            nodes_restart_all();
        vt_sleep(idle_us);
    }
    for (unsigned i = 0; i < N_READERS; i++)
        read_and_close(&readers[i]);
}
