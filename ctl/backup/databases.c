/* databases.c - reads SQLite's logs, and marks directories in the known keys. */
#include "ctl/backup/databases.h"

#include <inttypes.h>

#include "common/base/text.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "ctl/base/path.h"

#define N_EXAMPLES 5U

int database_is_other(struct known_keys *keys, struct span database, bool *out)
{
    unsigned flags = 0;
    int rc = known_keys_find(keys, database, &flags);

    *out = (flags & KNOWN_EXISTS) && !(flags & (KNOWN_RESTORED | KNOWN_WAITS)) &&
           !known_keys_is_as_saved(keys, database);
    return rc;
}

/* The first three bytes of a write-ahead log and of a journal. Spent ones are empty or zeroed. */
static int is_in_force(struct known_keys *keys, struct span log, bool *out)
{
    const struct read_args args = {.key = log, .want_value = true, .length = 3};
    struct read_result res = {0};
    int rc = cluster_read(keys->cluster, &args, NULL, &res);

    *out = rc == 0 && (span_has_prefix(value_span(res.value), span_str("\x37\x7f\x06")) ||
                       span_has_prefix(value_span(res.value), span_str("\xd9\xd5\x05")));
    if (rc < 0)
        *keys->err = res.why;
    read_result_fini(&res);
    return rc;
}

int database_find_log(struct known_keys *keys, struct span database, const char **out)
{
    static const char *const suffixes[] = {"-journal", "-wal"};
    struct buf log = {0};
    int rc = 0;

    *out = NULL;
    for (size_t i = 0; rc == 0 && !key_is_marker(database) && i < 2; i++) {
        unsigned flags = 0;
        bool is_found = false;

        buf_set(&log, database);
        buf_add_str(&log, suffixes[i]);
        rc = log.err < 0 || log.len > KEY_LEN_MAX ? log.err
                                                  : known_keys_find(keys, buf_span(&log), &flags);
        if (rc == 0 && (flags & (KNOWN_EXISTS | KNOWN_RESTORED | KNOWN_WAITS)) == KNOWN_EXISTS)
            rc = is_in_force(keys, buf_span(&log), &is_found);
        *out = is_found ? suffixes[i] : *out;
    }
    buf_fini(&log);
    return rc;
}

static int note(struct mixtures *m, struct known_keys *keys, struct span key, unsigned flag)
{
    const unsigned both = KNOWN_KEEPS_CHANGED | KNOWN_GETS_FILES;
    struct span dir = key_parent(key);
    unsigned flags = known_keys_peek(keys, dir) & both;

    if (key_is_marker(key) || (flags & flag))
        return 0;
    if ((flags | flag) == both && m->n++ < N_EXAMPLES)
        buf_bytes16(&m->examples, path_shown(dir));
    return m->examples.err < 0 ? m->examples.err : known_keys_change(keys, dir, 0, flag);
}

int mixtures_note_changed(struct mixtures *m, struct known_keys *keys, struct span key)
{
    return note(m, keys, key, KNOWN_KEEPS_CHANGED);
}

int mixtures_note_added(struct mixtures *m, struct known_keys *keys, struct span key)
{
    return note(m, keys, key, KNOWN_GETS_FILES);
}

void mixtures_print(const struct mixtures *m, void (*print)(const char *fmt, ...))
{
    if (m->n == 0)
        return;
    print("This puts old files beside changed ones in %" PRIu64 " director%s:", m->n,
          m->n == 1 ? "y" : "ies");
    for (struct cursor c = cursor_of(buf_span(&m->examples)); cursor_left(&c) > 0;) {
        struct span dir = cursor_bytes16(&c);

        print("    %.*s", (int)dir.len, dir.data);
    }
    if (m->n > N_EXAMPLES)
        print("    ...");
    print("If they belong to a database, roll back its whole directory instead.");
}
