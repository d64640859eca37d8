/* report.c - what a mount reports on itself, as text, for the directory .kvfs. */
#include "fs/vfs/report.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/base/prometheus.h"
#include "common/cluster/cache_report.h"
#include "common/cluster/peers.h"
#include "common/proto/version.h"

#define SHOWN_MAX 100u /* calls and dirty files listed at most; all are counted */

/* --- files ------------------------------------------------------------------------------------ */

static void add_dirty(struct json *j, struct span key, const struct file_status *s)
{
    json_begin(j, '{');
    json_field_key(j, "key", key);
    field_number(j, "size", s->meta.size);
    if (s->queued)
        field_flag(j, "queued", true);
    if (s->last_err < 0)
        field_text(j, "last_error", strerror(-s->last_err));
    json_end(j, '}');
}

static uint64_t count_open_dirs(struct fs *fs)
{
    uint64_t n = 0;

    pthread_mutex_lock(&fs->open_lock);
    for (struct list *l = fs->open_dirs.next; l != &fs->open_dirs; l = l->next)
        n++;
    pthread_mutex_unlock(&fs->open_lock);
    return n;
}

struct file_usage report_files(struct fs *fs, struct json *dirty)
{
    struct file_list all = file_list(fs, &(struct span){0});
    struct file_usage u = {.n_open = count_open_dirs(fs)};
    unsigned n_named = 0;

    for (struct file *f; (f = file_next(&all)) != NULL;) {
        struct buf key = {0};
        struct file_status status = file_status(f);

        u.n_open += status.in_use;
        if (!status.dirty)
            continue;
        u.n_queued += status.queued;
        u.n_dirty++;
        u.dirty_bytes += file_dirty_bytes(f);
        if (dirty != NULL && inode_key(fs->inodes, file_inode(f), &key) == 0 &&
            n_named++ < SHOWN_MAX)
            add_dirty(dirty, buf_span(&key), &status);
        buf_fini(&key);
    }
    return u;
}

void report_withheld(struct fs *fs, struct withheld_files *out)
{
    struct file_list all = file_list(fs, &(struct span){0});

    *out = (struct withheld_files){0};
    for (struct file *f; (f = file_next(&all)) != NULL;) {
        size_t len = strlen(out->names);
        struct buf key = {0};

        if (file_status(f).refused && inode_key(fs->inodes, file_inode(f), &key) == 0) {
            struct span name = buf_span(&key);

            (void)key_subject(name, &name); /* a linked file goes by a name that it has had */
            (void)snprintf(out->names + len, sizeof(out->names) - len, "%s%s", len > 0 ? " " : "",
                           log_quote(name.data, name.len));
            out->n++;
        }
        buf_fini(&key);
    }
}

static void add_files(struct json *j, struct fs *fs, bool shows_names)
{
    struct file_usage u;

    field_begin(j, "files", '{');
    field_begin(j, "dirty", '[');
    u = report_files(fs, shows_names ? j : NULL);
    json_end(j, ']');
    field_number(j, "n_dirty", u.n_dirty);
    field_number(j, "dirty_bytes", u.dirty_bytes);
    field_number(j, "n_open", u.n_open);
    field_number(j, "n_queued", u.n_queued);
    field_number(j, "n_discards", fs->losses.n);
    json_end(j, '}');
    field_flag(j, "feed_live", cache_is_live(fs->inodes));
}

/* --- calls ------------------------------------------------------------------------------------ */

static void add_calls(struct json *j, struct callers *callers)
{
    struct call_info info[SHOWN_MAX];
    size_t n = callers_list(callers, info, SHOWN_MAX);
    uint64_t now_us = clock_now_us();

    field_begin(j, "calls", '[');
    for (size_t i = 0; i < n && i < SHOWN_MAX; i++) {
        json_begin(j, '{');
        field_text(j, "call", call_name(info[i].call));
        field_number(j, "pid", (uint64_t)info[i].pid);
        field_number(j, "for_ms",
                     now_us > info[i].begun_us ? (now_us - info[i].begun_us) / 1000 : 0);
        json_end(j, '}');
    }
    json_end(j, ']');
    field_number(j, "n_calls", n);
}

/* --- all of it -------------------------------------------------------------------------------- */

void report_status(const struct report_source *src, bool shows_names, struct buf *out)
{
    const struct layout *l = cluster_layout(src->fs->cluster);
    struct json j = {.out = out};

    json_begin(&j, '{');
    field_begin(&j, "nodes", '[');
    for (unsigned i = 0; i < l->n_nodes; i++) {
        if (!layout_is_member(l, i))
            continue;
        json_begin(&j, '{');
        peers_json_member(&j, l, i);
        peers_json_state(&j, src->fs->cluster, i);
        json_end(&j, '}');
    }
    json_end(&j, ']');
    peers_json_ring(&j, l);
    add_files(&j, src->fs, shows_names);
    if (src->fs->policy.defers_changes)
        cache_report_json(&j, src->fs->cluster, shows_names);
    add_calls(&j, src->callers);
    if (src->restarts != NULL) {
        field_begin(&j, "restart", '{');
        field_number(&j, "n_crashes", src->restarts->n_crashes);
        field_number(&j, "n_reloads", src->restarts->n_reloads);
        field_number(&j, "supervisor_pid", (uint64_t)getppid());
        json_end(&j, '}');
    }
    if (json_is_utf8(span_str(src->mountpoint)))
        field_text(&j, "mountpoint", src->mountpoint);
    peers_json_moment(&j, "since", src->since_us);
    field_number(&j, "pid", (uint64_t)getpid());
    field_text(&j, "version", KVFS_VERSION);
    json_end(&j, '}');
    buf_u8(out, '\n');
}

static unsigned n_followed(struct cluster *c)
{
    unsigned n_nodes = cluster_layout(c)->n_nodes, n = 0;

    for (unsigned i = 0; i < n_nodes; i++)
        n += health_get(cluster_health(c), i).followed_us != 0;
    return n;
}

void report_metrics(const struct report_source *src, struct buf *out)
{
    uint64_t now_us = clock_now_us();
    struct inode_table *inodes = src->fs->inodes;
    struct file_usage u = report_files(src->fs, NULL);

    mount_metrics_write(src->metrics, out);
    prom_gauge(out, "kvfs_calls_in_flight", "Calls begun and not yet answered.",
               (double)callers_list(src->callers, NULL, 0));
    prom_gauge(out, "kvfs_inodes", "Entries in the inode table.", (double)inode_count(inodes));
    prom_counter(out, "kvfs_inode_prunes_total", "Inodes that the kernel was asked to forget.",
                 budget_n_offered(inodes));
    prom_counter(out, "kvfs_lock_cache_keeps_total",
                 "Locks that waited for the change feed and kept the metadata cache.",
                 src->fs->n_lock_keeps);
    prom_counter(out, "kvfs_lock_cache_drops_total", "Locks that emptied the metadata cache.",
                 src->fs->n_lock_drops);
    prom_gauge(out, "kvfs_open_files", "Files and directories that are open.", (double)u.n_open);
    prom_gauge(out, "kvfs_dirty_files", "Files with something that is not stored yet.",
               (double)u.n_dirty);
    prom_gauge(out, "kvfs_dirty_bytes", "Their sizes together.", (double)u.dirty_bytes);
    prom_gauge(out, "kvfs_queued_files", "Closed files that wait to be stored.",
               (double)u.n_queued);
    prom_counter(out, "kvfs_discards_total", "Times that accepted data was discarded.",
                 src->fs->losses.n);
    prom_counter(out, "kvfs_crashes_total", "Crashes of the worker that the mount has survived.",
                 src->restarts != NULL ? src->restarts->n_crashes : 0);
    prom_counter(out, "kvfs_reloads_total", "Times that kvfs --reload has replaced the worker.",
                 src->restarts != NULL ? src->restarts->n_reloads : 0);
    cache_report_metrics(out, src->fs->cluster);
    prom_gauge(out, "kvfs_feed_live", "Whether this mount receives change notifications.",
               cache_is_live(inodes));
    prom_gauge(out, "kvfs_feed_nodes", "Nodes whose change feed is followed.",
               n_followed(src->fs->cluster));
    prom_counter(out, "kvfs_feed_resets_total", "Times that a lost feed invalidated the cache.",
                 cache_n_resets(inodes));
    prom_gauge(out, "kvfs_uptime_seconds", "Since it was mounted.",
               (double)(now_us - src->since_us) / 1e6);
    peers_metrics(out, src->fs->cluster, MESSAGE_NODE_NONE);
}
