/* uploads.c - a short array, searched once for each message of blocks. */
#include "node/replica/tables/uploads.h"

#include "common/base/hash.h"

static struct upload_charge *find(struct uploads *u, uint64_t id)
{
    for (struct upload_charge *c = u->all; c < u->all + u->n; c++)
        if (c->id == id)
            return c;
    return NULL;
}

static bool is_over(const struct upload_charge *c, uint64_t now_us)
{
    return now_us >
           (c->refused_us != 0 ? c->refused_us + UPLOAD_REFUSED_US : c->used_us + UPLOAD_IDLE_US);
}

struct upload_charge *uploads_touch(struct uploads *u, struct span subject,
                                    const struct usage_row *quota, uint64_t now_us)
{
    uint64_t id = hash_xxh3(subject);
    struct upload_charge *c;

    for (unsigned i = u->n; i-- > 0;)
        if (is_over(&u->all[i], now_us))
            u->all[i] = u->all[--u->n];
    c = find(u, id);
    if (c == NULL) { /* one that is pushed out is still checked when its record arrives */
        c = &u->all[u->n < UPLOADS_MAX ? u->n++ : id % UPLOADS_MAX];
        *c = (struct upload_charge){.id = id, .quota = quota};
    }
    c->used_us = now_us;
    return c;
}

void uploads_commit(struct uploads *u, struct span subject, int64_t n_bytes)
{
    struct upload_charge *c = u->n > 0 ? find(u, hash_xxh3(subject)) : NULL;

    if (c == NULL)
        return;
    c->staged -= n_bytes; /* other parts of an S3 upload may be under way */
    if (c->staged <= 0)
        *c = u->all[--u->n];
}

void uploads_forget(struct uploads *u, struct span subject)
{
    uploads_commit(u, subject, INT64_MAX);
}

static bool is_active(const struct upload_charge *c, uint64_t now_us)
{
    return c->refused_us == 0 && now_us <= c->used_us + UPLOAD_PAUSED_US;
}

int64_t uploads_charge(const struct uploads *u, const struct upload_charge *own,
                       const struct usage_row *quota)
{
    int64_t sum = 0;

    for (const struct upload_charge *c = u->all; c < u->all + u->n; c++)
        if (c->staged > c->credit && (c == own || is_active(c, own->used_us)) &&
            span_has_prefix(c->quota->prefix, quota->prefix))
            sum += c->staged - c->credit;
    return sum;
}
