/* job.c - reads a job's options, and changes what the cluster stores about it. */
#include "ctl/offsite/job.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/random.h>

#include "common/base/hash.h"
#include "common/base/text.h"
#include "ctl/base/connection.h"

#define KEEP_MAX 100000U

/* --- options --- */

static int parse_keep_rule(struct offsite_job *job, struct span rule, struct err *err)
{
    static const char *const names[N_KEEP_RULES] = {"last",   "hourly",  "daily",
                                                    "weekly", "monthly", "yearly"};
    struct span count = rule, name = text_until(&count, '=');
    uint64_t n;

    for (unsigned i = 0; i < N_KEEP_RULES; i++) {
        if (!text_is(name, names[i]) || !text_number(count, KEEP_MAX, &n) || n == 0)
            continue;
        if (job->keep[i][0] != '\0')
            return err_set(err, EXIT_USAGE, "--keep: %s is given twice", names[i]);
        snprintf(job->keep[i], sizeof(job->keep[i]), "--keep-%s=%u", names[i], (unsigned)n);
        return 0;
    }
    return err_set(err, EXIT_USAGE,
                   "--keep: '%.*s' is not last=N, hourly=N, daily=N, weekly=N, monthly=N or "
                   "yearly=N, with N from 1 to %u",
                   (int)rule.len, rule.data, KEEP_MAX);
}

int offsite_configure(struct offsite_job *job, const struct ctl *ctl, struct err *err)
{
    const char *keep = ctl_option(ctl, "keep");
    struct span rules = span_str(keep != NULL ? keep : KEEP_DEFAULT);
    int rc = ctl_option_prefix(ctl, &job->prefix, err);

    if (ctl->token_file != NULL && strpbrk(ctl->token_file, ",\"") != NULL)
        return err_set(err, EXIT_USAGE,
                       "--token-file: a mount cannot use a path with a comma or a quote");
    if (rc == 0 && !text_is(rules, "all")) {
        do
            rc = parse_keep_rule(job, text_trim(text_until(&rules, ',')), err);
        while (rc == 0 && rules.len > 0);
    }
    return rc != 0 ? rc : repository_configure(&job->repository, ctl, err);
}

struct offsite_name offsite_name(const struct offsite_job *job)
{
    uint64_t location = hash_xxh3(span_str(job->repository.location));
    struct offsite_name name;

    snprintf(name.text, sizeof(name.text), "offsite-%016" PRIx64,
             hash_fmix64(location) ^ hash_xxh3(job->prefix));
    return name;
}

/* --- the table --- */

static int explain(struct err *err, int rc, const struct err *why)
{
    if (rc == -EACCES)
        return err_set(
            err, rc,
            "off-site backups need an admin token; create one with 'kvctl token create "
            "NAME --role admin' where admin.token is, and pass it here with --token-file");
    if (rc == -EPROTO)
        return err_set(err, rc, "a newer release has recorded the backups; update this kvctl");
    if (rc < 0 && why->msg[0] != '\0')
        return err_set(err, rc, "cannot use the cluster's record of backups: %s", why->msg);
    return rc;
}

int offsite_read_origin(struct cluster *cluster, uint64_t *out, struct err *err)
{
    struct read_args args = {.key = BACKUP_TABLE_KEY, .want_value = true, .length = READ_ALL};
    struct read_result res = {0};
    struct backup_table table;
    int rc = cluster_read(cluster, &args, NULL, &res);

    if (rc == 0 && (rc = backup_table_decode(value_span(res.value), &table)) == 0)
        *out = table.origin;
    rc = explain(err, rc, &res.why);
    read_result_fini(&res);
    return rc;
}

int offsite_connect(struct offsite_job *job, struct ctl *ctl, struct err *err)
{
    int rc = ctl_connect(ctl, err);

    job->cluster = ctl->cluster;
    if (rc == 0)
        rc = catalog_check_format(cluster_health(job->cluster), err);
    return rc < 0 ? rc : offsite_read_origin(job->cluster, &(uint64_t){0}, err);
}

struct table_change {
    const struct offsite_job *job;
    offsite_change_fn *apply;
    void *ctx;
    uint64_t new_origin;
};

/* Runs by hand must not fill the table, so the oldest such entry makes room. NULL: it is full. */
static struct backup_job *find_or_add(struct backup_table *t, const struct offsite_job *job)
{
    struct span location = span_str(job->repository.location);
    struct backup_job *entry = backup_table_find(t, location, job->prefix);

    if (entry != NULL)
        return entry;
    for (unsigned i = 0; i < t->n && t->n == BACKUP_JOBS_MAX; i++) {
        if (t->jobs[i].enabled_us == 0 && t->jobs[i].run.id == 0)
            backup_table_remove(t, &t->jobs[i]);
    }
    if (t->n == BACKUP_JOBS_MAX)
        return NULL;
    t->jobs[t->n] = (struct backup_job){.location = location, .prefix = job->prefix};
    return &t->jobs[t->n++];
}

static int edit_table(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    const struct table_change *change = ctx;
    struct backup_table table;
    struct backup_job *entry;
    struct buf encoded = {0};
    int rc = backup_table_decode(value_span(cur_value), &table);

    (void)cur;
    if (rc < 0)
        return rc;
    if (table.origin == 0)
        table.origin = change->new_origin;
    entry = find_or_add(&table, change->job);
    rc = entry != NULL ? change->apply(change->ctx, &table, entry) : -EMLINK;
    if (rc < 0)
        return rc;
    backup_table_encode(&encoded, &table);
    rc = encoded.err < 0 ? encoded.err : value_copy(buf_span(&encoded), &next->value);
    next->replaces = true;
    buf_fini(&encoded);
    return rc;
}

int offsite_change(const struct offsite_job *job, offsite_change_fn *change, void *ctx,
                   struct err *err)
{
    struct table_change c = {job, change, ctx, 0};
    struct write_args args = {
        .key = BACKUP_TABLE_KEY, .edit = edit_table, .ctx = &c, .want_value = true};
    struct write_result res = {0};
    int rc;

    if (getrandom(&c.new_origin, sizeof(c.new_origin), 0) < 0)
        return -errno;
    c.new_origin |= 1;
    rc = cluster_write(job->cluster, &args, NULL, &res);
    if (rc == -EMLINK)
        err_set(err, rc, "the cluster has %u jobs; remove one with 'kvctl offsite disable'",
                BACKUP_JOBS_MAX);
    else
        explain(err, rc, &res.why);
    write_result_fini(&res);
    return rc;
}

/* --- snapshots --- */

struct span offsite_snapshot_name(const struct offsite_job *job, uint64_t run_id, char *out)
{
    snprintf(out, CATALOG_NAME_LEN_MAX, "%s-%08" PRIx32, offsite_name(job).text, (uint32_t)run_id);
    return span_str(out);
}

struct deletion {
    struct offsite_name name;
    size_t snapshot_name_len;
    uint64_t below;
};

static int remove_own(void *ctx, struct catalog *c)
{
    const struct deletion *d = ctx;

    for (unsigned i = c->n; i-- > 0;) {
        struct snap *s = &c->snaps[i];

        if (s->number < d->below && s->name.len == d->snapshot_name_len &&
            span_has_prefix(s->name, span_str(d->name.text)))
            catalog_remove(c, s);
    }
    return 0;
}

int offsite_delete_snapshots(const struct offsite_job *job, uint64_t below, struct err *err)
{
    char any[CATALOG_NAME_LEN_MAX];
    struct deletion d = {offsite_name(job), offsite_snapshot_name(job, 0, any).len, below};

    return cluster_change_catalog(job->cluster, (struct catalog_change){remove_own, &d}, NULL, err);
}
