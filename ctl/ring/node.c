/* node.c - kvctl node add, remove, move and set. */
#include <errno.h>
#include <limits.h>
#include <stdlib.h>

#include "ctl/base/operand.h"
#include "ctl/ring/change.h"

#define FACTOR_HELP "Also change the number of copies of each key."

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
    .summary = "Add nodes, and move a share of the keys to them.",
    .details = "Each new node must be running, empty and waiting to join; see "
               "kvnode(1). " OPERAND_NODE_HELP,
    .example = "kv4=10.0.0.4:8081",
    .manual = "resizing.md",
    .notes = "Start a new node with 'kvnode --join'.",
    .n_operands_min = 1,
    .n_operands_max = UINT_MAX,
    .options = {CHANGE_OPTIONS, {.name = "replication-factor", .value = "N", .help = FACTOR_HELP}},
    .run = run_add,
};

const struct command node_remove_command = {
    .name = "node remove",
    .operands = "ID...",
    .summary = "Remove running or dead nodes.",
    .details = "Their keys are copied to the remaining nodes. Do not stop a node until this "
               "command says that it may be switched off.",
    .example = "kv4",
    .manual = "resizing.md",
    .n_operands_min = 1,
    .n_operands_max = UINT_MAX,
    .options = {CHANGE_OPTIONS, {.name = "replication-factor", .value = "N", .help = FACTOR_HELP}},
    .run = run_remove,
};

const struct command node_move_command = {
    .name = "node move",
    .operands = "ID=HOST:PORT...",
    .summary = "Change the addresses of nodes.",
    .details = "No data moves. A node counts as down until you start it at its new address. If "
               "most nodes already have new addresses, put those into cluster.json, "
               "restart the nodes, and pass all new addresses to a single 'node move'.",
    .example = "kv2=10.0.1.2:8081",
    .manual = "resizing.md",
    .n_operands_min = 1,
    .n_operands_max = UINT_MAX,
    .options = {CHANGE_OPTIONS},
    .run = run_move,
};

const struct command node_set_command = {
    .name = "node set",
    .operands = "ID,NAME=VALUE...",
    .summary = "Change the zone or weight of nodes.",
    .details = "An empty value, as in 'zone=', removes the node's zone.",
    .example = "kv1,zone=east,weight=2 kv2,zone=west",
    .manual = "resizing.md",
    .n_operands_min = 1,
    .n_operands_max = UINT_MAX,
    .options = {CHANGE_OPTIONS},
    .run = run_set,
};
