/* sqlite_names.c - goes by names alone, as SQLite does. */
#include "common/text/sqlite_names.h"

#include "common/base/text.h"

const char *const sqlite_suffixes[N_SQLITE_SUFFIXES] = {"-wal", "-shm", "-journal"};

struct span database_of_log(struct span key)
{
    for (size_t i = 0; i < N_SQLITE_SUFFIXES; i++) {
        struct span suffix = span_str(sqlite_suffixes[i]);

        if (key.len > suffix.len && span_eq(text_from(key, key.len - suffix.len), suffix) &&
            key.data[key.len - suffix.len - 1] != '/')
            return span_of(key.data, key.len - suffix.len);
    }
    return (struct span){};
}
