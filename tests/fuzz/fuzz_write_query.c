/*
 * fuzz_write_query.c - the query of a write: what is accepted is within the limits, and means the
 * same when it is written again.
 *
 * Input: the method, whether '+' is a space, then the query.
 */
#include "tests/fuzz/fuzz.h"

#include <errno.h>

#include "common/client/keys/expire.h"
#include "common/proto/keypath.h"
#include "node/routes/write_query.h"
#include "tests/lib/unit/key_url.h"

static void claim_again(const char *method, const struct write_query *q)
{
    static const char *const words[] = {[KV_PUT] = "",
                                        [KV_DELETE] = "",
                                        [KV_APPEND] = "append",
                                        [KV_COPY] = "copy_from=",
                                        [KV_MOVE] = "move_from=",
                                        [KV_RESTORE] = "restore="};
    struct write_query again;
    struct buf text = {0};
    struct err why;

    buf_add_str(&text, words[q->kind]);
    key_to_url(&text, buf_span(&q->source));
    if (q->ttl_ms != 0)
        buf_addf(&text, "&ttl=%u", (unsigned)(q->ttl_ms / 1000));
    CLAIM(write_query_parse(method, buf_span(&text), PLUS_SPACE, &again, &why) == 0);
    CLAIM(again.kind == q->kind && again.ttl_ms == q->ttl_ms);
    CLAIM(span_eq(buf_span(&again.source), buf_span(&q->source)));
    buf_fini(&again.source);
    buf_fini(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const methods[] = {"POST", "PUT", "DELETE"};
    struct input in = {data, size};
    const char *method = methods[input_pick(&in, 3)];
    enum query_plus plus = input_pick(&in, PLUS_LITERAL + 1);
    struct write_query q;
    struct err why = {""};
    int err = write_query_parse(method, input_rest(&in), plus, &q, &why);

    if (err < 0) {
        CLAIM((err == -EINVAL || err == -ENAMETOOLONG) && why.msg[0] != '\0');
        return 0;
    }
    CLAIM(q.ttl_ms <= TTL_S_MAX * UINT64_C(1000));
    CLAIM(q.kind == KV_COPY || q.kind == KV_MOVE || q.kind == KV_RESTORE
              ? key_check(buf_span(&q.source)) == 0
              : q.source.len == 0);
    claim_again(method, &q);
    buf_fini(&q.source);
    return 0;
}
