/* sqlite_names.h - the files that SQLite keeps beside a database, and that belong with it. Pure. */
#ifndef KVFS_COMMON_TEXT_SQLITE_NAMES_H
#define KVFS_COMMON_TEXT_SQLITE_NAMES_H

#include "common/base/buf.h"

#define N_SQLITE_SUFFIXES 3U

extern const char *const sqlite_suffixes[N_SQLITE_SUFFIXES];

/* Returns the database of which this would be SQLite's log, index or journal; empty: none. */
struct span database_of_log(struct span key);

#endif
