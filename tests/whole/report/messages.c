/* messages.c - describes a request or a response for the trace. */
#include "tests/whole/report/messages.h"

#include <assert.h>
#include <string.h>

#include "common/proto/batch_frame.h"
#include "tests/whole/report/trace.h"

static void describe_request(struct span bytes, struct buf *out)
{
    static const char *const kinds[] = {"",         "PREPARE", "ACCEPT", "READ",  "LIST",  "HELLO",
                                        "DIGEST",   "KEYS",    "DROP",   "STAGE", "FETCH", "HOLD",
                                        "PAUSE",    "RESUME",  "VIEW",   "REAP",  "USAGE", "TURN",
                                        "DELEGATE", "TRASH",   "PLEDGE", "SHARDS"};
    struct message m;
    size_t len;

    if (message_decode(bytes, &m, &len) < 0)
        return;
    assert(m.kind < sizeof(kinds) / sizeof(kinds[0]));
    buf_addf(out, "; %s ", kinds[m.kind]);
    for (size_t i = 0; i < m.key.len; i++)
        buf_u8(out, m.key.data[i] < ' ' || m.key.data[i] > '~' ? '^' : m.key.data[i]);
    if (m.kind == MSG_TURN)
        buf_addf(out, " action %u", m.turn.action);
}

/* A response with a record cannot be decoded without its key, and is no refusal. */
static void describe_response(struct span bytes, struct buf *out)
{
    struct answer a;
    size_t len;

    if (answer_decode(bytes, span_of(NULL, 0), &a, &len) < 0)
        return;
    if (a.kind == ANS_REFUSE || a.kind == ANS_NEED_VALUE)
        buf_add_str(out, a.kind == ANS_REFUSE ? "; REFUSE" : "; NEED_VALUE");
    else if (a.kind == ANS_ERROR)
        buf_addf(out, "; ERROR %u", a.status);
    else if (a.kind == ANS_TURN)
        buf_addf(out, "; TURN status %u, idle for %u ms", a.turn.status, a.turn.idle_ms);
}

static void describe_all(struct span bytes, bool is_request, struct buf *out)
{
    struct span items[BATCH_ITEMS_MAX] = {bytes};
    int n = batch_frame_detect(bytes) ? batch_frame_decode(bytes, items) : 1;

    for (int i = 0; i < n; i++)
        (is_request ? describe_request : describe_response)(items[i], out);
}

void trace_arrival(const struct net_arrival *a)
{
    struct buf text = {0};

    if (strcmp(a->target, "/replica") == 0)
        describe_all(a->bytes, a->is_request, &text);
    buf_u8(&text, 0);
    trace(TRACE_MESSAGES, "    %s > %s: %s %s, %zu bytes%s", a->from, a->to,
          a->is_request ? "asks" : "answers", a->target, a->bytes.len, (const char *)text.data);
    buf_fini(&text);
}
