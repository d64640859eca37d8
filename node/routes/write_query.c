/* write_query.c - the parameters append, copy_from, move_from, restore and ttl. */
#include "node/routes/write_query.h"

#include <errno.h>
#include <string.h>

#include "common/client/keys/expire.h"
#include "node/http/query.h"

enum { APPEND, COPY_FROM, MOVE_FROM, RESTORE, TTL, N_PARAMS };

/* A POST has exactly one of the parameters before TTL, and the other methods have none. */
static int take_kind(const char *method, const struct query_param *p, enum write_kind *out,
                     struct err *why)
{
    static const enum write_kind kinds[] = {
        [APPEND] = KV_APPEND, [COPY_FROM] = KV_COPY, [MOVE_FROM] = KV_MOVE, [RESTORE] = KV_RESTORE};
    bool post = strcmp(method, "POST") == 0;
    const struct query_param *chosen = NULL;

    for (const struct query_param *q = p; q < p + TTL; q++) {
        if (!q->given)
            continue;
        if (!post)
            return err_set(why, -EINVAL, "%s goes with POST", q->name);
        if (chosen != NULL)
            return err_set(why, -EINVAL, "%s and %s exclude each other", chosen->name, q->name);
        chosen = q;
    }
    if (post && chosen == NULL)
        return err_set(why, -EINVAL,
                       "POST is for ?append, ?copy_from=KEY, ?move_from=KEY and ?restore=ID; PUT "
                       "stores a value");
    if (post && chosen != &p[APPEND] && chosen->value.len == 0)
        return err_set(why, -EINVAL, "%s needs %s", chosen->name,
                       chosen == &p[RESTORE] ? "the id of a version" : "a key");
    *out = post ? kinds[chosen - p] : strcmp(method, "PUT") == 0 ? KV_PUT : KV_DELETE;
    return 0;
}

int write_query_parse(const char *method, struct span query, enum query_plus plus,
                      struct write_query *out, struct err *why)
{
    struct query_param p[N_PARAMS] = {
        [APPEND] = {.name = "append"},
        [COPY_FROM] = {.name = "copy_from"},
        [MOVE_FROM] = {.name = "move_from"},
        [RESTORE] = {.name = "restore"},
        [TTL] = {.name = "ttl"},
    };
    enum write_kind kind = KV_PUT;
    uint32_t ttl_s = 0;
    int err = query_parse(query, plus, p, N_PARAMS, why);

    if (err == 0)
        err = take_kind(method, p, &kind, why);
    if (err == 0 && p[TTL].given && (kind == KV_DELETE || kind == KV_MOVE || kind == KV_RESTORE))
        err = err_set(why, -EINVAL, "ttl goes with PUT, append and copy_from");
    if (err == 0)
        err = query_number(&p[TTL], TTL_S_MAX, &ttl_s, why);
    if (err == 0) {
        unsigned named = kind == KV_RESTORE ? RESTORE : kind == KV_MOVE ? MOVE_FROM : COPY_FROM;
        struct buf *source = &p[named].value;

        *out = (struct write_query){kind, ttl_s * UINT64_C(1000), *source};
        *source = (struct buf){0};
    }
    query_fini(p, N_PARAMS);
    return err;
}
