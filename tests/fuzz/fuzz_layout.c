/*
 * fuzz_layout.c - any bytes as a layout. They are refused with a reason, or encode to the same
 * bytes again, place keys on members, and lead to a stable layout.
 */
#include "tests/fuzz/fuzz.h"

#include <errno.h>

#include "common/ring/layout_change.h"

static void check_placement(const struct layout *l, struct span key)
{
    unsigned *nodes = calloc(layout_replicas_max(l), sizeof(*nodes)), n;

    CLAIM(nodes != NULL);
    n = layout_replicas(l, key, nodes);
    for (unsigned i = 0; i < n; i++) {
        CLAIM(layout_is_member(l, nodes[i]) && layout_is_replica(l, key, nodes[i]));
        CLAIM(layout_find(l, l->nodes[nodes[i]].id) == (int)nodes[i]);
    }
    free(nodes);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct layout *l = NULL, *next = NULL;
    struct err why = {""};
    struct buf again = {0};
    int err = layout_decode(span_of(data, size), &l, &why);

    if (err < 0) {
        CLAIM(err == -EBADMSG && l == NULL && why.msg[0] != '\0');
        return 0;
    }
    layout_encode(&again, l);
    CLAIM(span_eq(buf_span(&again), span_of(data, size)));
    buf_fini(&again);
    check_placement(l, span_of(data, size));
    while (l->phase != LAYOUT_STABLE && l->epoch < UINT32_MAX) {
        CLAIM(layout_advance(l, &next, &why) == 0);
        layout_free(l);
        l = next;
        check_placement(l, span_of(data, size));
    }
    layout_free(l);
    return 0;
}
