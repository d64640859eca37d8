/* backup.c - kvctl backup: lists the keys page by page, and reads many ahead of the archive. */
#include <inttypes.h>

#include "common/base/minmax.h"
#include "ctl/backup/destination.h"
#include "ctl/backup/download.h"
#include "ctl/backup/salvage.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"
#include "ctl/base/window.h"

#define N_READS 64u
#define N_TRIES 20u
#define KEY_WEIGHT (32u << 10) /* for the progress bar: a key takes as long as this many bytes */

struct key_read {
    struct read_args args; /* the key is borrowed from the page */
    struct read_result res;
    bool shadowed;
    bool may_be_shadowed; /* the next key does not tell: "a.txt" lies between "a" and "a/b" */
    sem_t *done;
};

struct backup {
    struct download to;
    struct span prefix;
    struct salvage *salvage; /* NULL: the keys are read from a quorum */
    uint64_t n_unreadable;   /* skipped by a salvage */
    struct window window;
    struct key_read reads[N_READS];
};

static void on_read(void *arg, struct read_result *res)
{
    struct key_read *r = arg;

    r->res = *res;
    *res = (struct read_result){0};
    sem_post(r->done);
}

/* `next` is the following key of the page, or empty. */
static void start_read(struct backup *b, const struct entry *e, struct span next)
{
    unsigned slot = window_push(&b->window);
    struct key_read *r = &b->reads[slot];
    bool extends = next.len > e->key.len && span_has_prefix(next, e->key);
    int rc;

    r->done = &b->window.done[slot];
    r->shadowed = extends && next.data[e->key.len] == '/';
    r->may_be_shadowed = next.len == 0 || (extends && next.data[e->key.len] < '/');
    r->args = (struct read_args){
        .key = e->key,
        .want_value = true,
        .length = min_u64(e->size + 1, CHUNK_SIZE),
        .peek = r->may_be_shadowed && b->salvage == NULL,
        .strict_peek = true,
        .from = b->salvage != NULL ? READ_ONE : READ_MAJORITY,
        .raw = b->salvage != NULL, /* the outcome of a rename takes a quorum */
    };
    /* This version has just been listed, so one replica may supply it. */
    if (b->salvage != NULL || (!r->args.peek && e->size <= INLINE_VALUE_MAX))
        r->args.pin = e->version;
    if (b->salvage != NULL && (e->flags & ENTRY_DAMAGED))
        rc = -EBADMSG;
    else
        rc = cluster_read_async(b->to.cluster, &r->args, on_read, r);
    if (rc < 0)
        on_read(r, &(struct read_result){.err = rc});
}

/* In format 1 a large value vanishes when replaced: copies it before its header is written. */
static int retain_value(struct cluster *cluster, struct key_read *r)
{
    struct extent all = {.length = r->res.rec.rec.size, .source = r->res.snapshot};
    struct stage_args args = {r->args.key, .patch = {0, all.length, &all, 1}};
    struct stage_result copy = {0};

    if (r->res.err < 0 || r->res.value.len == all.length || snapshot_is_retained(all.source))
        return r->res.err;
    (void)cluster_stage(cluster, &args, NULL, &copy);
    snapshot_unref(r->res.snapshot);
    r->res.snapshot = copy.snapshot;
    r->res.why = copy.why;
    return copy.err;
}

static int save_key(struct backup *b, struct key_read *r)
{
    struct progress *progress = b->to.progress;
    uint64_t done = progress->done;
    int rc = retain_value(b->to.cluster, r);

    for (unsigned n = 1; rc == -ESTALE && n < N_TRIES; n++) {
        r->args.pin = BALLOT_NONE;
        read_result_fini(&r->res);
        (void)cluster_read(b->to.cluster, &r->args, NULL, &r->res);
        rc = retain_value(b->to.cluster, r);
    }
    if (rc == -ESTALE)
        return err_set(b->to.err, rc, "it changes faster than format 1 lets it be read");
    if (rc < 0)
        *b->to.err = r->res.why;
    if (rc < 0 || !record_is_live(&r->res.rec.rec))
        return rc;
    if (b->salvage != NULL && r->may_be_shadowed)
        rc = salvage_has_child(b->salvage, r->args.key, &r->shadowed, b->to.err);
    if (rc < 0)
        return rc;
    rc = download_key(&b->to, r->args.key, &r->res, r->shadowed || r->res.has_child);
    progress->n_keys++;
    progress->done = done + KEY_WEIGHT + r->res.rec.rec.size;
    progress_update(progress);
    return rc;
}

/* Saves the oldest read unless rc is an error already. Returns the new rc. */
static int finish_read(struct backup *b, int rc)
{
    struct key_read *r = &b->reads[window_pop(&b->window)];

    if (rc == 0 && b->salvage != NULL && (r->res.err == -EBADMSG || r->res.err == -EHOSTDOWN)) {
        output_warn("skipped '%.*s': no remaining node can read it", (int)r->args.key.len,
                    r->args.key.data);
        b->n_unreadable++;
    } else if (rc == 0) {
        rc = output_blame_key(b->to.err, save_key(b, r), r->args.key);
    }
    read_result_fini(&r->res);
    return rc;
}

static int save_page(struct backup *b, struct cursor entries)
{
    struct entry e, next;
    int rc = 0, more = entry_next(&entries, &next);

    while (rc == 0 && more == 1) {
        e = next;
        more = entry_next(&entries, &next);
        start_read(b, &e, more == 1 ? next.key : (struct span){0});
        if (window_is_full(&b->window))
            rc = finish_read(b, rc);
    }
    while (b->window.n > 0)
        rc = finish_read(b, rc);
    return rc < 0 ? rc : more;
}

static int measure_page(struct backup *b, struct cursor entries)
{
    struct entry e;

    while (entry_next(&entries, &e) == 1)
        b->to.progress->total += KEY_WEIGHT + e.size;
    progress_update(b->to.progress);
    return 0;
}

static int each_page(struct backup *b, int (*visit)(struct backup *b, struct cursor entries))
{
    struct list_args args = {.prefix = b->prefix, .may_pause = true, .limit = LIST_LIMIT_DEFAULT};
    struct list_result page = {.more = true};
    int rc = 0;

    while (rc == 0 && page.more) {
        struct list_result previous = page;

        args.start_after = buf_span(&previous.next);
        page = (struct list_result){0};
        rc = b->salvage != NULL ? salvage_list(b->salvage, &args, &page)
                                : cluster_list(b->to.cluster, &args, NULL, &page);
        list_result_fini(&previous);
        if (rc < 0)
            err_set(b->to.err, rc, "cannot list the keys: %s", page.why.msg);
        else
            rc = visit(b, cursor_of(buf_span(&page.entries)));
    }
    list_result_fini(&page);
    return rc;
}

static int write_archive(struct backup *b, FILE *file)
{
    int rc = writer_new(file, b->to.err, &b->to.writer);

    window_init(&b->window, N_READS);
    if (rc == 0 && b->to.progress->visible)
        rc = each_page(b, measure_page);
    if (rc == 0)
        rc = each_page(b, save_page);
    if (rc == 0)
        rc = writer_finish(b->to.writer);
    window_fini(&b->window);
    writer_free(b->to.writer);
    return rc;
}

static int report(const struct ctl *ctl, const struct backup *b, FILE *to)
{
    const struct progress *progress = b->to.progress;
    struct json j = {.out = &(struct buf){0}};

    if (!ctl->json) {
        progress_print(progress, to, "Saved");
        fputs("Each key is one whole version; the archive is not a snapshot across keys.\n", to);
        return 0;
    }
    json_begin(&j, '{');
    progress_json(progress, &j);
    if (b->salvage != NULL) {
        json_key(&j, "may_be_stale");
        json_bool(&j, true);
        json_key(&j, "skipped");
        json_u64(&j, b->n_unreadable);
    }
    json_end(&j, '}');
    return output_json(to, &j);
}

/* Returns the exit code. */
static int warn_of_salvage(const struct backup *b, struct err *err)
{
    output_warn("the archive may be stale: without a quorum it may lack acknowledged writes, and "
                "hold deleted keys or failed writes");
    if (!salvage_is_complete(b->salvage))
        return err_set(err, EXIT_ATTENTION, "keys whose replicas are all gone are missing");
    if (b->n_unreadable > 0)
        return err_set(err, EXIT_ATTENTION, "unreadable keys skipped: %" PRIu64, b->n_unreadable);
    return EXIT_OK;
}

static int run(struct ctl *ctl, struct err *err)
{
    const char *prefix = ctl_option(ctl, "prefix");
    struct progress progress;
    struct backup b = {.to = {.progress = &progress, .err = err},
                       .prefix = span_str(prefix != NULL ? prefix : "")};
    struct destination destination;
    int rc;

    if (b.prefix.len > KEY_LEN_MAX)
        return err_set(err, EXIT_USAGE, "--prefix is longer than %u bytes", KEY_LEN_MAX);
    progress_start(&progress);
    rc = destination_open(&destination, ctl->operands[0], err);
    if (rc == 0 && ctl_option(ctl, "without-quorum") != NULL)
        rc = salvage_open(ctl, &b.salvage, err);
    else if (rc == 0)
        rc = ctl_connect(ctl, err);
    b.to.cluster = ctl->cluster;
    if (rc == 0)
        rc = write_archive(&b, destination.file);
    if (rc == 0)
        rc = destination_commit(&destination, err);
    destination_close(&destination);
    progress_end(&progress);
    if (rc == 0 && progress.n_keys == 0 && prefix != NULL)
        output_warn("no key begins with '%s'", prefix);
    if (rc == 0)
        rc = report(ctl, &b, destination.is_stdout ? stderr : stdout);
    if (rc == 0 && b.salvage != NULL)
        rc = warn_of_salvage(&b, err);
    salvage_free(b.salvage);
    return rc;
}

const struct command backup_command = {
    .name = "backup",
    .operands = "FILE|-",
    .summary = "save the keys in a tar archive",
    .details = "The cluster stays in use. Each key is one whole version, but the archive is\n"
               "not a snapshot across keys. FILE is replaced only by a complete archive.",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .options = {{"prefix", "PREFIX", "only the keys that begin with it"},
                {"without-quorum", NULL, "save what the remaining nodes have; it may be stale"}},
    .run = run,
};
