/*
 * overlap.h - warns of expiry rules that would delete what append-only credentials have stored.
 * Calls block. They are silent if the other side cannot be read.
 */
#ifndef KVFS_CTL_RETENTION_OVERLAP_H
#define KVFS_CTL_RETENTION_OVERLAP_H

#include "common/cluster/cluster.h"
#include "common/cluster/token_table.h"

void overlap_warn_of_token(struct cluster *c, const struct token_row *row);
void overlap_warn_of_rules(struct cluster *c, struct span list);

#endif
