/*
 * operand.h - parses the operands that describe nodes, rings and ages. Each function may cut
 * up `text`, from which its result borrows, and returns EXIT_OK or EXIT_USAGE.
 */
#ifndef KVFS_CTL_BASE_OPERAND_H
#define KVFS_CTL_BASE_OPERAND_H

#include "common/ring/layout_change.h"

#define OPERAND_NODE_HELP "Each node may be followed by ,zone=NAME and ,weight=NUMBER."

/* ID=HOST:PORT[,zone=NAME][,weight=NUMBER], or the same without the address. */
int operand_node(char *text, bool has_addr, struct node_change *out, struct err *err);

struct ring_settings {
    struct layout_change change; /* points to the other two */
    enum ring_hash hash;
    uint64_t copy_rate;
};
/* Adds NAME=VALUE to *settings, which starts as {0}. */
int operand_setting(char *text, struct ring_settings *settings, struct err *err);

/* A number with the unit s, m, h, d, w or y. `option` names it in the error. */
int operand_age(const char *option, const char *text, int64_t *seconds, struct err *err);

#endif
