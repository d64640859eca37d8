/*
 * names.h - reads, writes and renames of a name, through all the layers below; see core.h.
 *
 * Every name of a file with hard links (links.h) stands for the file: reads, edits, conditions and
 * listings get the record of its home, never an alias. A result names the home's key if that is
 * another. Versions, pins and the feed's reports are those of that key, which may be internal, and
 * can be read and written with `file` like any other.
 */
#ifndef KVFS_COMMON_CLIENT_NAMES_NAMES_H
#define KVFS_COMMON_CLIENT_NAMES_NAMES_H

#include "common/client/link/link.h"
#include "common/client/listing/list.h"

struct op *client_read(struct client *c, const struct read_args *args, read_done_fn *done,
                       void *arg);
struct op *client_write(struct client *c, const struct write_args *args, write_done_fn *done,
                        void *arg);
/* As rename_begin(). The two keys differ. */
struct op *client_rename(struct client *c, const struct rename_args *args, write_done_fn *done,
                         void *arg);

#endif
