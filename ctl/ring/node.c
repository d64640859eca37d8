/* node.c - kvctl node add, remove, move and set. */
#include <errno.h>
#include <limits.h>
#include <stdlib.h>

#include "ctl/base/operand.h"
#include "ctl/ring/change.h"

#define FACTOR_HELP "change the number of copies in the same move"

static int change_nodes(struct ctl *ctl, enum node_action action, bool has_addr, struct err *err)
{
    struct node_change *nodes = calloc(ctl->n_operands, sizeof(*nodes));
    struct layout_change change = {.nodes = nodes, .n_nodes = ctl->n_operands};
    int rc = EXIT_OK;

    if (nodes == NULL)
        return -ENOMEM;
    if (action != NODE_UPDATE)
        rc = ctl_option_number(ctl, "replication-factor", INT_MAX, &change.replication_factor, err);
    for (unsigned i = 0; i < change.n_nodes && rc == EXIT_OK; i++) {
        if (action == NODE_REMOVE)
            nodes[i].id = ctl->operands[i];
        else
            rc = operand_node(ctl->operands[i], has_addr, &nodes[i], err);
        nodes[i].action = action;
    }
    if (rc == EXIT_OK)
        rc = change_run(ctl, &change, err);
    free(nodes);
    return rc;
}

static int run_add(struct ctl *ctl, struct err *err)
{
    return change_nodes(ctl, NODE_ADD, true, err);
}

static int run_remove(struct ctl *ctl, struct err *err)
{
    return change_nodes(ctl, NODE_REMOVE, false, err);
}

static int run_move(struct ctl *ctl, struct err *err)
{
    return change_nodes(ctl, NODE_UPDATE, true, err);
}

static int run_set(struct ctl *ctl, struct err *err)
{
    return change_nodes(ctl, NODE_UPDATE, false, err);
}

const struct command node_add_command = {
    .name = "node add",
    .operands = "ID=HOST:PORT...",
    .summary = "add nodes, and move their share of the keys to them",
    .details =
        "Each must be running, empty and waiting to join: see kvnode(1).\n" OPERAND_NODE_HELP,
    .n_operands_min = 1,
    .n_operands_max = UINT_MAX,
    .options = {CHANGE_OPTIONS, {"replication-factor", "N", FACTOR_HELP}},
    .run = run_add,
};

const struct command node_remove_command = {
    .name = "node remove",
    .operands = "ID...",
    .summary = "remove nodes, alive or dead, and move their keys to the others",
    .details = "Says when they may be switched off.",
    .n_operands_min = 1,
    .n_operands_max = UINT_MAX,
    .options = {CHANGE_OPTIONS, {"replication-factor", "N", FACTOR_HELP}},
    .run = run_remove,
};

const struct command node_move_command = {
    .name = "node move",
    .operands = "ID=HOST:PORT...",
    .summary = "give nodes a new address; no data moves",
    .details = "A node counts as down until it is started at its new address. If most have\n"
               "moved already, start them with an edited cluster.json, and name them all.",
    .n_operands_min = 1,
    .n_operands_max = UINT_MAX,
    .options = {CHANGE_OPTIONS},
    .run = run_move,
};

const struct command node_set_command = {
    .name = "node set",
    .operands = "ID,NAME=VALUE...",
    .summary = "change the zone or weight of nodes",
    .details = "Example: node-1,zone=east,weight=2 node-2,zone=west. An empty zone is none.",
    .n_operands_min = 1,
    .n_operands_max = UINT_MAX,
    .options = {CHANGE_OPTIONS},
    .run = run_set,
};
