/*
 * loss.h - makes sure that somebody learns of changes that kvfs has accepted, but not stored.
 *
 * A loss gets a note in the mount's record, for the kubelet's next unpublish or unstage, and one in
 * the outbox RUN_DIR/.losses/, which outlasts the record until it has reached the ledger. Each
 * holds one loss per volume, the earliest. Only loss_send_all() waits for the network.
 */
#ifndef KVFS_CSI_PLUGIN_LOSS_H
#define KVFS_CSI_PLUGIN_LOSS_H

#include "csi/plugin/log_line.h"
#include "csi/plugin/volumes.h"

/* For the keeper: notes a loss if this line of kvfs's log shows one. */
void loss_inspect_line(const char *run_dir, const struct mount_name *name, bool writes_behind,
                       const struct log_line *line);

/* These need a locked and refreshed volume. Those with *why return 0 or -EIO. */

/* Call it before anything may write to the mount, which must then end with a flush. */
int loss_expect_flush(const struct volume *v, struct err *why);
bool loss_is_possible(const struct volume *v); /* true until that end is reviewed */
/* Notes a loss if the mount has ended without its flush. Call it before the status is cleared. */
int loss_review(const struct volume *v, struct err *why);
/* Returns -ENODATA with *why once for each note, and otherwise 0. */
int loss_take(const struct volume *v, struct err *why);

/* Moves the outbox to the ledger, as far as that is available. One thread only. 0 or -errno. */
int loss_send_all(const struct plugin *p, struct err *why);

#endif
