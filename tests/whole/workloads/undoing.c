/*
 * undoing.c - a program overwrites files and removes their tree, and kvctl undoes that amid faults.
 * Exit code 0 must mean that each name is back, and no name may ever return with older contents.
 * Each round does that once, and the files are checked at the end.
 */
#include <string.h>

#include "tests/whole/checks/deletions.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/workloads/workload.h"

#define N_ROUNDS 4U /* the last is kept for after the faults */
#define N_EDITIONS 4U
#define N_WARMINGS 6U

/* In the order in which rm -r takes them. */
enum name { SMALL, LARGE, LINKED, LINK, MOVED, DEEP, SUBDIRECTORY, TOP, N_NAMES };

static const char *const names[N_NAMES] = {"/small", "/large",    "/linked", "/link",
                                           "/moved", "/sub/deep", "/sub/",   "/"};

enum stage { TO_DESTROY, DESTROYING, TO_UNDO, UNDOING, DONE };

/* What the programs know of one file. A write that has failed may still take effect. */
struct history {
    unsigned certain; /* the last edition that was acknowledged */
    unsigned begun;   /* the last that may have been stored */
};

struct round {
    enum stage stage;
    struct history files[N_NAMES];
    bool is_removed[N_NAMES]; /* for certain */
    struct history note;      /* a file beside the tree, which is only overwritten */
    int tree_code, note_code; /* of kvctl undo */
};

struct undoing {
    struct site site;
    struct round rounds[N_ROUNDS];
};

static struct key path_in(const struct undoing *u, const struct round *r, const char *name)
{
    return key_of("%s%u%s", u->site.dir.text, (unsigned)(r - u->rounds), name);
}

static void contents_of(enum name name, unsigned edition, struct buf *out)
{
    size_t len = name == LARGE ? INLINE_VALUE_MAX + 100 : 20;

    for (name = name == LINK ? LINKED : name; out->len < len;)
        buf_addf(out, "name %u, edition %u\n", name, edition);
}

static int store(struct program *p, struct key key, enum name name, unsigned edition)
{
    struct buf bytes = {0};
    int err;

    contents_of(name, edition, &bytes);
    err = create_file(p, key.text, O_TRUNC, buf_span(&bytes));
    buf_fini(&bytes);
    return err;
}

static void set_up(void *model, struct program *p)
{
    struct undoing *u = model;

    for (const struct round *r = u->rounds; r < u->rounds + N_ROUNDS; r++) {
        require_success(p, do_mkdir(p, path_in(u, r, "").text));
        require_success(p, do_mkdir(p, path_in(u, r, "/sub").text));
        for (enum name n = SMALL; n <= DEEP; n++)
            if (n != LINK)
                require_success(p,
                                store(p, path_in(u, r, n == MOVED ? "-outside" : names[n]), n, 0));
        require_success(p, do_link(p, path_in(u, r, "/linked").text, path_in(u, r, "/link").text));
        require_success(p, store(p, path_in(u, r, "-note"), SMALL, 0));
    }
}

/* --- steps --- */

static bool is_stored(const struct undoing *u, struct program *p)
{
    return !mode_is_write_behind(p->session->seat->mode) ||
           succeeded(p, do_sync_directory(p, u->site.dir.text));
}

/* After a failure the round stops, so that nothing builds on an unknown outcome. */
static bool overwrite(struct program *p, struct key key, enum name name, struct history *h)
{
    h->begun++;
    return succeeded(p, store(p, key, name, h->begun));
}

/* Only a directory in which the mount has worked is delegated, and defers its removals. */
static bool warm(const struct undoing *u, const struct round *r, struct program *p)
{
    for (unsigned n = 0; n < N_WARMINGS && mode_is_write_behind(p->session->seat->mode); n++) {
        struct key work = key_of("%s%u", path_in(u, r, "/work").text, n);

        if (!succeeded(p, do_mkdir(p, work.text)) ||
            !succeeded(p, do_remove(p, key_of("%s/", work.text).text)))
            return false;
    }
    return true;
}

static bool change_files(struct undoing *u, struct round *r, struct program *p)
{
    for (uint64_t n = draw_between(1, N_EDITIONS - 1); n > 0; n--) {
        if (!overwrite(p, path_in(u, r, "-note"), SMALL, &r->note) || !is_stored(u, p))
            return false;
        r->note.certain = r->note.begun;
    }
    /* It comes first, since a rename into a delegation flushes. */
    if (!succeeded(p,
                   do_rename(p, path_in(u, r, "-outside").text, path_in(u, r, "/moved").text, 0)) ||
        !warm(u, r, p))
        return false;
    for (enum name n = LINKED + 1; n-- > SMALL;) /* the last may join its removal */
        if (chance(n == SMALL ? 800 : 500) &&
            !overwrite(p, path_in(u, r, names[n]), n, &r->files[n]))
            return false;
    return true;
}

static void destroy(struct undoing *u, struct round *r, struct program *p)
{
    enum name n_removed = 0;

    r->stage = DESTROYING;
    if (!change_files(u, r, p)) {
        r->stage = DONE;
        r->tree_code = r->note_code = -1;
        return;
    }
    while (n_removed < N_NAMES && succeeded(p, do_remove(p, path_in(u, r, names[n_removed]).text)))
        n_removed++;
    if (is_stored(u, p)) {
        for (enum name n = 0; n < N_NAMES; n++) {
            r->is_removed[n] = n < n_removed;
            r->files[n].certain = r->files[n].begun;
        }
    }
    r->stage = TO_UNDO;
}

static void undo(const struct undoing *u, struct round *r, bool may_empty)
{
    struct span said;

    r->stage = UNDOING;
    if (may_empty && chance(150))
        (void)kvctl(NULL, "trash empty %s --yes", path_in(u, r, "/sub/").text);
    r->tree_code = kvctl(&said, "--json undo %s --all --yes", path_in(u, r, "/").text);
    REQUIRE(TRASH, said.len == 0 || memmem(said.data, said.len, "\"repeated\"", 10) == NULL,
            "a deletion in %s counts as part of a streak", path_in(u, r, "/").text);
    r->note_code = kvctl(NULL, "undo %s --all --yes", path_in(u, r, "-note").text);
    r->stage = DONE;
}

static void step(void *model, struct program *p)
{
    struct undoing *u = model;
    struct round *r = &u->rounds[draw_between(0, N_ROUNDS - 2)];

    if (!chance(150))
        return;
    if (r->stage == TO_DESTROY)
        destroy(u, r, p);
    else if (r->stage == TO_UNDO)
        undo(u, r, true);
}

/* --- checks --- */

/* True if the file is there. An overwrite that has failed may have left it empty. */
static bool check_editions(struct program *p, struct key key, enum name name, struct history h)
{
    struct buf bytes = {0}, expected = {0};
    int err = read_file(p, key.text, &bytes);
    bool is_right = err == -ENOENT;

    if (err != -ENOENT)
        require_success(p, err);
    for (unsigned edition = h.certain; !is_right && edition <= h.begun; edition++) {
        buf_clear(&expected);
        contents_of(name, edition, &expected);
        is_right = edition == h.certain ? span_eq(buf_span(&bytes), buf_span(&expected))
                                        : span_has_prefix(buf_span(&expected), buf_span(&bytes));
    }
    REQUIRE(TRASH, is_right, "%s has %zu bytes that are not of the editions %u to %u: %.20s",
            key.text, bytes.len, h.certain, h.begun, bytes.len > 0 ? (char *)bytes.data : "");
    buf_fini(&bytes);
    buf_fini(&expected);
    return err == 0;
}

static void check_tree(const struct undoing *u, const struct round *r, struct program *p)
{
    struct file_info linked = {0}, link = {0};

    for (enum name n = SMALL; n <= DEEP; n++) {
        struct key key = path_in(u, r, names[n]);
        bool is_there = check_editions(p, key, n, r->files[n == LINK ? LINKED : n]);

        REQUIRE(TRASH, is_there || r->tree_code != 0 || !r->is_removed[n],
                "kvctl undo has succeeded, but %s is not back", key.text);
    }
    if (r->tree_code != 0 || !r->is_removed[LINK])
        return;
    tally_add(TOPIC_CHECK, "kvctl undoes a removal", 1);
    require_success(p, do_stat(p, path_in(u, r, "/linked").text, &linked));
    require_success(p, do_stat(p, path_in(u, r, "/link").text, &link));
    REQUIRE(TRASH, linked.ino == link.ino && link.n_links == 2, "%s is no hard link any more",
            path_in(u, r, "/link").text);
}

/* An undo that has failed may have written the file all the same. */
static void check_note(const struct undoing *u, const struct round *r, struct program *p)
{
    struct history h = r->note;

    if (r->stage == DONE && r->note_code >= 0)
        h = (struct history){h.certain - 1, h.certain - (r->note_code == 0)};
    REQUIRE(TRASH, check_editions(p, path_in(u, r, "-note"), SMALL, h), "%s is gone",
            path_in(u, r, "-note").text);
}

static void check_at_end(void *model, struct program *p)
{
    struct undoing *u = model;
    struct round *last = &u->rounds[N_ROUNDS - 1];

    destroy(u, last, p);
    for (enum name n = SMALL; n <= DEEP; n++)
        deletions_expect(p, path_in(u, last, names[n]).text);
    for (enum name n = SMALL; n <= LARGE; n++) {
        struct key kept = key_of(".kvfs/trash/%s", path_in(u, last, names[n]).text);

        REQUIRE(TRASH, check_editions(p, kept, n, last->files[n]) == world.has_trash, "%s is %s",
                kept.text, world.has_trash ? "missing" : "kept");
    }
    undo(u, last, false);
    REQUIRE(TRASH,
            (last->tree_code == 0) == world.has_trash && (last->note_code == 0) == world.has_trash,
            "after the faults, kvctl undo exits with %d and %d", last->tree_code, last->note_code);
    vt_sleep(2 * VT_S); /* for the mount's caches */
    for (const struct round *r = u->rounds; r <= last; r++) {
        if (r->stage == DONE) {
            check_tree(u, r, p);
            check_note(u, r, p);
        }
    }
}

const struct workload undoing = {"undo", AREA_SHARED, sizeof(struct undoing),
                                 set_up, step,        .check_at_end = check_at_end};
