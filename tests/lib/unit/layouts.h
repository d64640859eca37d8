/* layouts.h - layouts for tests that have no cluster.json. */
#ifndef KVFS_TESTS_LIB_UNIT_LAYOUTS_H
#define KVFS_TESTS_LIB_UNIT_LAYOUTS_H

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/ring/layout_change.h"
#include "common/ring/layout_draft.h"
#include "common/ring/membership.h"

#define TEST_LAYOUT_CLUSTER 0xc1U
#define TEST_ADDR_LEN 32

/* ring_build() without gaps, zones and weights. ids: n distinct, non-empty strings. */
static inline int ring_new(const char *const *ids, unsigned n, unsigned virtual_nodes,
                           enum ring_hash hash, unsigned replication_factor, struct ring **out)
{
    struct ring_node *nodes = calloc(n, sizeof(*nodes));
    int err;

    if (nodes == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < n; i++)
        nodes[i] = (struct ring_node){.id = ids[i], .weight = RING_WEIGHT_ONE};
    err = ring_build(&(struct ring_spec){nodes, n, virtual_nodes, hash, replication_factor}, out);
    free(nodes);
    return err;
}

/* Returns a layout of epoch 0 with the ring of ring_new(). Node i is at "h<i>:1". */
static inline struct layout *test_layout(const char *const *ids, unsigned n, unsigned virtual_nodes,
                                         enum ring_hash hash, unsigned replication_factor)
{
    struct member *members = calloc(n, sizeof(*members));
    struct ring_node *nodes = calloc(n, sizeof(*nodes));
    char(*addrs)[TEST_ADDR_LEN] = calloc(n, sizeof(*addrs));
    struct ring_spec spec = {nodes, n, virtual_nodes, hash, replication_factor};
    struct layout_draft draft = {.fields = {.n_nodes = n, .nodes = members}, .ring = &spec};
    struct layout *l;

    if (members == NULL || nodes == NULL || addrs == NULL)
        abort();
    for (unsigned i = 0; i < n; i++) {
        (void)snprintf(addrs[i], sizeof(addrs[i]), "h%u:1", i);
        members[i] = (struct member){.id = ids[i], .addr = addrs[i]};
        nodes[i] = (struct ring_node){.id = ids[i], .weight = RING_WEIGHT_ONE};
    }
    if (layout_build(&draft, &l, NULL) != 0)
        abort();
    free(members);
    free(nodes);
    free(addrs);
    return l;
}

/* membership_adopt() of a copy of l. */
static inline int test_adopt(struct membership *m, const struct layout *l)
{
    struct buf bytes = {0};
    int result;

    layout_encode(&bytes, l);
    result = membership_adopt(m, buf_span(&bytes));
    buf_fini(&bytes);
    return result;
}

/* Makes m adopt each layout of a change to one node, up to this phase. */
static inline void test_change_node(struct membership *m, struct node_change node,
                                    enum layout_phase until)
{
    struct layout_change change = {.cluster = TEST_LAYOUT_CLUSTER, .nodes = &node, .n_nodes = 1};
    struct layout *l;
    int err = layout_begin(membership_layout(m), &change, &l, NULL);

    while (err == 0 && test_adopt(m, l) == 1) {
        layout_free(l);
        if (membership_layout(m)->phase == until)
            return;
        err = layout_advance(membership_layout(m), &l, NULL);
    }
    abort();
}

#endif
