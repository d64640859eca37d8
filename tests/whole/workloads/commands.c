/*
 * commands.c - kvctl copies a tree, removes a part of it, and restores what is missing. At some
 * moment a program saves a directory from that part by renaming it, and may die before its keys
 * have moved. Each round does that once, and the files are checked at the end.
 */
#include <string.h>

#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/workloads/workload.h"

#define N_ROUNDS 4U /* the last is kept for after the faults */
#define N_FILES 6U  /* of the directory that moves; half are in a subdirectory */

enum command { COPY, REMOVE, RESTORE, N_COMMANDS };

enum renaming {
    RENAME_NONE,
    RENAME_OPEN,     /* it may still do anything */
    RENAME_ORPHANED, /* its mount has died, so it is completed or withdrawn as a whole */
    RENAME_RETURNED,
};

struct outcome {
    bool has_succeeded;
    enum renaming before, after;
};

struct round {
    enum renaming renaming;
    const struct session *renamer;
    enum command next;
    bool is_running;
    struct outcome outcomes[N_COMMANDS];
};

struct commanded {
    struct site site;
    struct key snapshot;
    struct round rounds[N_ROUNDS];
};

static struct key path_in(const struct commanded *c, const struct round *r, const char *name)
{
    return key_of("%s%u%s", c->site.dir.text, (unsigned)(r - c->rounds), name);
}

static struct key file_in(struct key dir, unsigned i)
{
    return key_of("%s/%sfile%u", dir.text, i % 2 ? "sub/" : "", i);
}

static void set_up(void *model, struct program *p)
{
    static const char *const dirs[] = {"", "/work", "/work/keep", "/work/keep/sub"};
    struct commanded *c = model;

    for (const struct round *r = c->rounds; r < c->rounds + N_ROUNDS; r++) {
        for (size_t i = 0; i < sizeof(dirs) / sizeof(*dirs); i++)
            require_success(p, do_mkdir(p, path_in(c, r, dirs[i]).text));
        for (unsigned i = 0; i < N_FILES; i++)
            require_success(p, create_file(p, file_in(path_in(c, r, "/work/keep"), i).text, 0,
                                           span_str(key_of("%u\n", i).text)));
    }
    c->snapshot = key_of("commands%u", (unsigned)(c->site.area - world.areas));
    REQUIRE(SNAPSHOTS,
            kvctl(NULL, "snapshot create %s --prefix %s", c->snapshot.text, c->site.dir.text) == 0,
            "kvctl cannot take a snapshot");
}

/* --- steps --- */

static enum renaming renaming_of(const struct round *r)
{
    return r->renaming == RENAME_OPEN && r->renamer->process->state == VT_ENDED ? RENAME_ORPHANED
                                                                                : r->renaming;
}

static int run(const struct commanded *c, const struct round *r)
{
    if (r->next == COPY)
        return kvctl(NULL, "copy %s %s", path_in(c, r, "").text, path_in(c, r, "-copy/new").text);
    if (r->next == REMOVE)
        return kvctl(NULL, "remove %s --yes", path_in(c, r, "/work").text);
    return kvctl(NULL, "snapshot restore %s --missing --path %s", c->snapshot.text,
                 path_in(c, r, "/work").text);
}

static void run_next(const struct commanded *c, struct round *r)
{
    struct outcome *o = &r->outcomes[r->next];

    r->is_running = true;
    o->before = renaming_of(r);
    o->has_succeeded = run(c, r) == 0;
    o->after = renaming_of(r);
    r->is_running = false;
    r->next++;
}

static struct round *present_round(struct commanded *c)
{
    for (struct round *r = c->rounds; r < c->rounds + N_ROUNDS - 1; r++)
        if (r->next < N_COMMANDS)
            return r;
    return NULL;
}

static void save(const struct commanded *c, struct round *r, struct program *p)
{
    int err;

    r->renaming = RENAME_OPEN;
    r->renamer = p->session;
    err = do_rename(p, path_in(c, r, "/work/keep").text, path_in(c, r, "/saved").text, 0);
    if (succeeded(p, err))
        r->renaming = RENAME_RETURNED;
}

/* A rename may meet the copy. One that met the removal could lose files, as it would to rm -r. */
static void step(void *model, struct program *p)
{
    struct commanded *c = model;
    struct round *r = present_round(c);

    if (r == NULL || !chance(150))
        return;
    if (r->renaming == RENAME_NONE && (r->next == COPY || (r->next == REMOVE && !r->is_running))) {
        if (chance(500)) {
            save(c, r, p);
        } else if (r->next == REMOVE) {
            return;
        }
    }
    if (!r->is_running && r->next < N_COMMANDS &&
        (r->next == COPY || r->renaming != RENAME_OPEN || renaming_of(r) == RENAME_ORPHANED))
        run_next(c, r);
}

/* --- checks --- */

static unsigned count_files(struct program *p, struct key dir)
{
    unsigned n = 0;

    for (unsigned i = 0; i < N_FILES; i++) {
        struct buf bytes = {0};
        int err = read_file(p, file_in(dir, i).text, &bytes);

        if (err != -ENOENT) {
            require_success(p, err);
            REQUIRE(ATOMIC, span_eq(buf_span(&bytes), span_str(key_of("%u\n", i).text)),
                    "%s has other contents", file_in(dir, i).text);
            n++;
        }
        buf_fini(&bytes);
    }
    return n;
}

static void check_copy(const struct commanded *c, const struct round *r, struct program *p)
{
    const struct outcome *o = &r->outcomes[COPY];
    unsigned n_old = count_files(p, path_in(c, r, "-copy/new/work/keep"));
    unsigned n_new = count_files(p, path_in(c, r, "-copy/new/saved"));

    REQUIRE(ATOMIC,
            (n_old == N_FILES && n_new == 0 && o->before != RENAME_RETURNED) ||
                (n_old == 0 && n_new == N_FILES && o->after != RENAME_NONE),
            "the copy of %s has %u files under the old name, and %u under the new",
            path_in(c, r, "").text, n_old, n_new);
}

static void check_round(const struct commanded *c, const struct round *r, struct program *p)
{
    const struct outcome *removal = &r->outcomes[REMOVE];
    unsigned n_saved = count_files(p, path_in(c, r, "/saved"));
    unsigned n_left = count_files(p, path_in(c, r, "/work/keep"));

    if (r->outcomes[COPY].has_succeeded)
        check_copy(c, r, p);
    REQUIRE(ATOMIC, n_saved == N_FILES || (n_saved == 0 && r->renaming != RENAME_RETURNED),
            "%s has %u of its %u files", path_in(c, r, "/saved").text, n_saved, N_FILES);
    if (!removal->has_succeeded)
        return;
    tally_add(TOPIC_CHECK, "kvctl removes a directory from which another was renamed", 1);
    if (r->next == RESTORE)
        REQUIRE(ATOMIC, n_left == 0, "kvctl remove has left %u files in %s", n_left,
                path_in(c, r, "/work").text);
    else if (r->outcomes[RESTORE].has_succeeded)
        REQUIRE(SNAPSHOTS, n_left == N_FILES, "kvctl has restored only %u files in %s", n_left,
                path_in(c, r, "/work").text);
}

static void check_at_end(void *model, struct program *p)
{
    struct commanded *c = model;
    struct round *last = &c->rounds[N_ROUNDS - 1];

    for (const struct round *r = c->rounds; r < last; r++)
        check_round(c, r, p);
    save(c, last, p);
    while (last->next < N_COMMANDS) {
        run_next(c, last);
        REQUIRE(PROGRESS, last->outcomes[last->next - 1].has_succeeded,
                "kvctl fails in %s after the faults", path_in(c, last, "").text);
    }
    vt_sleep(2 * VT_S); /* for the mount's caches */
    check_round(c, last, p);
}

const struct workload commands = {"kvctl-commands", AREA_SHARED, sizeof(struct commanded),
                                  set_up,           step,        .check_at_end = check_at_end};
