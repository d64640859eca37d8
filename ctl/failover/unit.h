/* unit.h - the names of systemd units, and what systemd reports about a unit. */
#ifndef KVFS_CTL_FAILOVER_UNIT_H
#define KVFS_CTL_FAILOVER_UNIT_H

#include <limits.h>

#include "common/base/buf.h"
#include "common/base/err.h"

#define UNIT_NAME_MAX (NAME_MAX - 2) /* the directory of its drop-ins is NAME.d */

struct unit_name {
    char text[UNIT_NAME_MAX + 1];
};

/* Adds ".service" to a name without a type. 0, or -EINVAL if it is no unit's name. */
int unit_name_parse(struct span text, struct unit_name *out, struct err *err);
/* Appends a normalized absolute path as `systemd-escape --path` does, and a NUL. */
void unit_name_escape(const char *path, struct buf *out);
/* Returns what follows the last dot of a parsed name, such as "service". Borrowed from it. */
const char *unit_type(const struct unit_name *name);

struct unit {
    struct unit_name name; /* its own, if it was loaded by an alias */
    struct buf properties;
};

/*
 * Asks systemctl, and blocks. A unit that does not exist has the LoadState "not-found". Returns 0
 * or -errno. *u starts as {0}, and needs unit_fini() even after an error.
 */
int unit_load(struct unit *u, const char *name, struct err *err);
void unit_fini(struct unit *u);
/* Returns one of the properties that unit.c lists, borrowed from u. Empty if it has none. */
struct span unit_property(const struct unit *u, const char *property);
/* True if the property is this word, or a list that has it. */
bool unit_has(const struct unit *u, const char *property, const char *word);
bool unit_is_stopped(const struct unit *u);

#endif
