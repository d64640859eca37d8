/* cache_report.c - the status of a cluster's key cache, as JSON and as metrics. */
#include "common/cluster/cache_report.h"

#include <string.h>

#include "common/base/prometheus.h"
#include "common/cluster/peers.h"
#include "common/proto/keypath.h"

static void add_conflict(void *arg, const struct conflict *c)
{
    struct json *j = arg;

    json_begin(j, '{');
    json_field_key(j, "key", c->key);
    if (c->copy_key.len > 0)
        json_field_key(j, "copy", c->copy_key);
    peers_json_wall(j, "time", c->time_us);
    json_end(j, '}');
}

static void add_delegation(void *arg, struct span prefix, bool is_returning)
{
    struct json *j = arg;

    json_begin(j, '{');
    json_field_key(j, "prefix", prefix);
    field_text(j, "state", is_returning ? "returning" : "held");
    json_end(j, '}');
}

static void add_recaller(void *arg, struct span client, uint64_t n_recalls)
{
    struct json *j = arg;

    json_begin(j, '{');
    json_field_key(j, "client", client);
    field_number(j, "n_recalls", n_recalls);
    json_end(j, '}');
}

static void add_delegations(struct json *j, struct keycache *kc, bool shows_keys)
{
    field_begin(j, "delegations", '[');
    if (shows_keys)
        keycache_each_delegation(kc, add_delegation, j);
    json_end(j, ']');
    field_begin(j, "recalled_by", '[');
    if (shows_keys)
        keycache_each_recaller(kc, add_recaller, j);
    json_end(j, ']');
}

void cache_report_json(struct json *j, struct cluster *c, bool shows_keys)
{
    struct keycache_status s;

    field_begin(j, "write_behind", '{');
    field_begin(j, "conflicts", '[');
    s = cluster_cache_status(c, shows_keys ? add_conflict : NULL, j);
    json_end(j, ']');
    field_number(j, "n_conflicts", s.n_conflicts);
    add_delegations(j, cluster_keycache(c), shows_keys);
    field_number(j, "n_recalls", s.n_recalls);
    field_number(j, "n_keys", s.n_keys);
    field_number(j, "n_bytes", s.n_bytes);
    field_number(j, "age_ms", s.age_us / 1000);
    if (s.err < 0)
        field_text(j, "last_error",
                   shows_keys && s.why.msg[0] != 0 && json_is_utf8(span_str(s.why.msg))
                       ? s.why.msg
                       : strerror(-s.err));
    json_end(j, '}');
}

void cache_report_metrics(struct buf *out, struct cluster *c)
{
    struct keycache_status s = cluster_cache_status(c, NULL, NULL);

    prom_gauge(out, "kvfs_unstored_keys", "Keys whose changes wait in write-behind.",
               (double)s.n_keys);
    prom_gauge(out, "kvfs_unstored_bytes", "The size of those changes.", (double)s.n_bytes);
    prom_gauge(out, "kvfs_unstored_age_seconds", "The age of the oldest.", (double)s.age_us / 1e6);
    prom_gauge(out, "kvfs_unstored_failing", "Whether the last try to store them has failed.",
               s.err < 0);
    prom_counter(out, "kvfs_batches_total", "Batches that write-behind has stored.", s.n_batches);
    prom_counter(out, "kvfs_barriers_total", "Barriers of write-behind.", s.n_barriers);
    prom_counter(out, "kvfs_conflicts_total", "Changes of write-behind that met another client's.",
                 s.n_conflicts);
    prom_counter(out, "kvfs_delegations_total", "Directories that were delegated to the mount.",
                 s.n_grants);
    prom_counter(out, "kvfs_delegations_denied_total", "Requests for one that were denied.",
                 s.n_denials);
    prom_counter(out, "kvfs_delegations_recalled_total", "Delegations that others have recalled.",
                 s.n_recalls);
    prom_counter(out, "kvfs_delegations_lost_total",
                 "Times that too few nodes went on guarding the mount's delegations.", s.n_lapses);
    prom_gauge(out, "kvfs_cached_bytes", "Stored records and values that the mount has cached.",
               (double)s.clean_bytes);
}
