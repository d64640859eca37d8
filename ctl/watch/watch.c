/*
 * watch.c - kvctl watch. The feed runs on an I/O thread, and leaves its notifications in an inbox.
 * The main thread confirms and prints them, so a slow reader never holds up the nodes' streams.
 */
#include <poll.h>
#include <pthread.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/minmax.h"
#include "common/client/listing/feed.h"
#include "common/proto/key_class.h"
#include "common/proto/scope.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"
#include "ctl/base/path.h"
#include "ctl/watch/mount_path.h"
#include "ctl/watch/tracker.h"

#define INBOX_LEN_MAX (32u << 20)
#define SETTLE_S_MAX 86400u
#define POLL_MS 25
#define OUTAGE_CHECK_US 2000000u
#define OUTAGE_PROBE_MS 500u

static_assert(sizeof("prefix=") + 3UL * SCOPE_PREFIX_MAX <= FEED_QUERY_LEN_MAX, "the query fits");

struct notification {
    struct ballot version;
    uint64_t group; /* of a file with hard links; 0: the notification is about a key */
    size_t key_len;
};

struct inbox {
    struct buf notifications; /* each followed by its key */
    bool live, has_missed;
};

enum phase { PHASE_STARTING, PHASE_WATCHING, PHASE_OUTAGE };

struct watch {
    struct ctl *ctl;
    struct span prefix;
    unsigned settle_s;
    struct buf query;
    struct feed *feed;
    pthread_mutex_t lock;
    struct inbox inbox; /* lock */

    /* The main thread's: */
    struct tracker *tracker;
    enum phase phase;
    bool owes_gap;
    uint64_t check_us; /* when to ask why the feed is not live */
    int output_err;
};

/* --- the feed's thread ------------------------------------------------------------------------ */

static void post(struct watch *w, struct span key, uint64_t group, struct ballot version)
{
    struct notification n = {version, group, key.len};
    struct buf *queue = &w->inbox.notifications;

    pthread_mutex_lock(&w->lock);
    buf_add(queue, &n, sizeof(n));
    buf_add_span(queue, key);
    if (queue->err < 0 || queue->len > INBOX_LEN_MAX) {
        buf_fini(queue);
        w->inbox.has_missed = true;
    }
    pthread_mutex_unlock(&w->lock);
}

static void on_changed(void *arg, struct span key, struct ballot version, enum feed_kind kind)
{
    struct watch *w = arg;

    (void)kind;
    if (!key_is_internal(key) && span_has_prefix(key, w->prefix))
        post(w, key, 0, version);
}

static void on_linked(void *arg, uint64_t group, struct ballot version)
{
    post(arg, span_str(""), group, version);
}

static void on_live(void *arg, bool live)
{
    struct watch *w = arg;

    pthread_mutex_lock(&w->lock);
    w->inbox.live = live;
    pthread_mutex_unlock(&w->lock);
}

static void on_missed(void *arg)
{
    struct watch *w = arg;

    pthread_mutex_lock(&w->lock);
    w->inbox.has_missed = true;
    pthread_mutex_unlock(&w->lock);
}

/* The nodes filter by as much of the prefix as a token can have, and on_changed() by the rest. */
static int start_feed(void *arg, struct client *client, struct transport *transport)
{
    struct watch *w = arg;
    struct feed_opts opts = {.client = client,
                             .transport = transport,
                             .changed = on_changed,
                             .live = on_live,
                             .missed = on_missed,
                             .linked = on_linked,
                             .arg = w,
                             .only_writes = true};

    buf_add_str(&w->query, "prefix=");
    for (size_t i = 0; i < min_u64(w->prefix.len, SCOPE_PREFIX_MAX); i++)
        buf_addf(&w->query, "%%%02x", w->prefix.data[i]);
    buf_u8(&w->query, 0);
    opts.query = (const char *)w->query.data;
    return w->query.err < 0 ? w->query.err : feed_new(&opts, &w->feed);
}

static void stop_feed(void *arg, void (*idle)(void *idle_arg), void *idle_arg)
{
    struct watch *w = arg;

    feed_stop(w->feed, idle, idle_arg);
}

/* --- output ----------------------------------------------------------------------------------- */

struct event {
    const char *kind;
    struct span key, path; /* a gap has neither, and only --paths gives a path */
    const struct record *rec;
};

/* Escapes what `read` would split or trim, and control codes. `printf %b` reverses it. */
static void add_escaped(struct buf *out, struct span key)
{
    for (size_t at = 0; at < key.len;) {
        const uint8_t *c = key.data + at;
        size_t len = utf8_char_len(span_of(c, key.len - at));
        bool is_control = *c < ' ' || *c == 0x7f || (len == 2 && *c == 0xc2 && c[1] < 0xa0);

        if (len == 0 || is_control || *c == '\\' || (*c == ' ' && (at == 0 || at + 1 == key.len))) {
            buf_addf(out, "\\x%02x", *c);
            at++;
        } else {
            buf_add(out, c, len);
            at += len;
        }
    }
}

static void add_json(struct buf *out, const struct event *e)
{
    struct json j = {.out = out};

    json_begin(&j, '{');
    field_text(&j, "kind", e->kind);
    if (e->key.len > 0)
        json_field_key(&j, "key", e->key);
    if (e->path.len > 0)
        json_field_key(&j, "path", e->path);
    if (e->rec != NULL && record_is_live(e->rec) && !record_is_alias(e->rec))
        field_number(&j, "size", e->rec->size);
    json_end(&j, '}');
}

static void print_event(struct watch *w, const struct event *e)
{
    struct span name = e->path.len > 0 ? e->path : e->key;
    bool is_raw = ctl_option(w->ctl, "null") != NULL;
    struct buf line = {0};

    if (w->ctl->json) {
        add_json(&line, e);
    } else {
        buf_addf(&line, "%s%s", e->kind, name.len > 0 ? " " : "");
        (is_raw ? buf_add_span : add_escaped)(&line, name);
    }
    buf_u8(&line, is_raw ? '\0' : '\n');
    if (line.err < 0)
        w->output_err = line.err;
    else if (fwrite(line.data, line.len, 1, stdout) != 1 || fflush(stdout) != 0)
        w->output_err = -errno;
    buf_fini(&line);
}

static void on_confirmed(void *arg, struct span key, const struct record *rec)
{
    struct event e = {.kind = record_is_live(rec) ? "put" : "delete", .key = key, .rec = rec};
    struct watch *w = arg;
    struct buf path = {0};
    int rc = ctl_option(w->ctl, "paths") != NULL ? mount_path(w->ctl->cluster, key, &path) : 0;

    e.path = buf_span(&path);
    if (rc == 0)
        print_event(w, &e);
    else
        w->owes_gap = true;
    buf_fini(&path);
}

/* --- the main thread -------------------------------------------------------------------------- */

/* Returns whether the feed is live. */
static bool empty_inbox(struct watch *w)
{
    struct notification n;
    struct inbox taken;

    pthread_mutex_lock(&w->lock);
    taken = w->inbox;
    w->inbox = (struct inbox){.live = taken.live};
    pthread_mutex_unlock(&w->lock);
    for (struct cursor c = cursor_of(buf_span(&taken.notifications)); cursor_left(&c) > 0;) {
        memcpy(&n, cursor_bytes(&c, sizeof(n)).data, sizeof(n));
        if (n.key_len > 0)
            tracker_note_key(w->tracker, cursor_bytes(&c, n.key_len), n.version);
        else
            tracker_note_link(w->tracker, n.group, n.version);
    }
    buf_fini(&taken.notifications);
    w->owes_gap |= taken.has_missed;
    return taken.live;
}

/* A gap is printed only once it has ended, so that a scan in response to it misses nothing. */
static void while_live(struct watch *w)
{
    if (w->phase != PHASE_WATCHING)
        output_warn("watching for changes");
    w->phase = PHASE_WATCHING;
    w->check_us = clock_now_us() + OUTAGE_CHECK_US;
    if (w->owes_gap || tracker_has_missed(w->tracker)) {
        print_event(w, &(struct event){.kind = "gap"});
        tracker_note_gap(w->tracker);
        w->owes_gap = false;
    }
    tracker_scan(w->tracker);
}

/* An outage may end, but a revoked token stays so. */
static int while_down(struct watch *w, struct err *err)
{
    struct err why;

    if (clock_now_us() < w->check_us)
        return 0;
    if (cluster_wait_ready(w->ctl->cluster, OUTAGE_PROBE_MS, &why) == -EACCES)
        return err_set(err, -EACCES, "%s", why.msg);
    if (w->phase != PHASE_OUTAGE)
        output_warn("too few nodes report their changes; waiting for them");
    w->phase = PHASE_OUTAGE;
    w->owes_gap = true;
    w->check_us = clock_now_us() + OUTAGE_CHECK_US;
    return 0;
}

static int follow(struct watch *w, struct err *err)
{
    struct tracker_opts opts = {.cluster = w->ctl->cluster,
                                .prefix = w->prefix,
                                .settle_us = w->settle_s * UINT64_C(1000000),
                                .scans = ctl_option(w->ctl, "scan") != NULL,
                                .report = on_confirmed,
                                .arg = w};
    struct pollfd reader_gone = {.fd = STDOUT_FILENO};
    int rc = 0;

    w->tracker = tracker_new(opts);
    if (w->tracker == NULL)
        return -ENOMEM;
    w->check_us = clock_now_us() + OUTAGE_CHECK_US;
    while (rc == 0 && w->output_err == 0) {
        if (empty_inbox(w))
            while_live(w);
        else
            rc = while_down(w, err);
        if (!tracker_confirm(w->tracker) && poll(&reader_gone, 1, POLL_MS) > 0)
            w->output_err = -EPIPE;
    }
    tracker_free(w->tracker);
    clearerr(stdout);
    if (rc < 0 || w->output_err == -EPIPE)
        return rc;
    return err_set(err, -EIO, "cannot write to standard output: %s", strerror(-w->output_err));
}

/* The feed would retry a forbidden prefix forever. */
static int check_access(struct watch *w, struct err *err)
{
    struct read_args args = {.key = w->prefix, .raw = true};
    struct read_result res = {0};
    int rc = w->prefix.len > 0 ? cluster_read(w->ctl->cluster, &args, NULL, &res) : 0;

    read_result_fini(&res);
    if (rc == -EACCES)
        return err_set(err, rc, "'%s' is outside the token's prefix", w->ctl->operands[0]);
    return 0;
}

static int run(struct ctl *ctl, struct err *err)
{
    struct watch w = {.ctl = ctl,
                      .lock = PTHREAD_MUTEX_INITIALIZER,
                      .owes_gap = ctl_option(ctl, "initial-gap") != NULL ||
                                  ctl_option(ctl, "scan") != NULL};
    struct cluster_opts opts = {.guest_start = start_feed, .guest_stop = stop_feed, .arg = &w};
    int rc;

    if (ctl_option_number(ctl, "settle", SETTLE_S_MAX, &w.settle_s, err) != EXIT_OK)
        return EXIT_USAGE;
    rc = path_resolve(ctl, ctl->n_operands > 0 ? ctl->operands[0] : "", PATH_PREFIX, PATH_LOOKS,
                      &w.prefix, err);
    if (rc != EXIT_OK)
        return rc;
    rc = ctl_open_cluster_with(ctl, opts, err);
    if (rc == 0)
        rc = ctl_connect(ctl, err);
    if (rc == 0)
        rc = check_access(&w, err);
    if (rc == 0)
        rc = follow(&w, err);
    if (ctl->cluster != NULL)
        cluster_stop(ctl->cluster);
    feed_free(w.feed);
    buf_fini(&w.inbox.notifications);
    buf_fini(&w.query);
    return rc;
}

const struct command watch_command = {
    .name = "watch",
    .operands = "[PREFIX]",
    .summary = "Print the changes of keys as they happen.",
    .details = "Prints 'put KEY' or 'delete KEY' for each change that a quorum confirms. Rapid "
               "changes of one key may be merged. The line 'gap' means that changes may have been "
               "missed, so read the keys again. Unusual bytes of a key are written as \\xNN.",
    .example = "incoming/",
    .manual = "#watch",
    .notes = "Only a rename by the writer proves that a file is complete.",
    .n_operands_max = 1,
    .options =
        {{.name = "null",
          .letter = '0',
          .help = "End each line with a NUL byte, and do not escape keys."},
         {.name = "initial-gap", .help = "Print 'gap' as soon as the watch has begun."},
         {.name = "scan",
          .help = "Report the existing keys too, at the start and after each gap.",
          .details = "The first line is 'gap', and each 'gap' is followed by a 'put' for every "
                     "existing key."},
         {.name = "paths",
          .help = "Print the [paths that a mount shows]"
                  "(../guide/mount.md#keys-and-file-names). Keys are not safe as paths.",
          .details =
              "A key may have `..` in it. The paths are those in a mount of the whole cluster. "
              "JSON "
              "gets `path` or `path_base64` beside the key. This costs one listing for each line."},
         {.name = "settle",
          .value = "SECONDS",
          .help = "Print 'put' only for new contents of regular files, once they have not changed "
                  "for this long.",
          .details = "Deletions are printed at once. A change of attributes counts only if kvctl "
                     "does not remember the file's contents."}},
    .run = run,
};
