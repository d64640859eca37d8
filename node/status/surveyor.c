/* surveyor.c - has a thread of its own, since the node's workers may all wait for a hung disk. */
#include "node/status/surveyor.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdlib.h>

#include "common/base/list.h"
#include "common/io/workers.h"
#include "common/status/backup_jobs.h"
#include "common/status/observe.h"

#define KNOWN_DOWN_TIMEOUT_MS 1000U /* for a node that already fails its probes */

struct surveyor {
    struct surveyor_opts opts;
    struct loop_job job;
    pthread_mutex_t mutex; /* for the rest */
    enum { SURVEYOR_UNUSED, SURVEYOR_STARTED, SURVEYOR_STOPPED } state;
    struct workers *thread;
    struct inquiry *waiting; /* if there are any, the job is posted and has not taken them */
};

/* --- one survey ------------------------------------------------------------------------------- */

struct query {
    struct get_args args;
    struct get_result result;
    sem_t *responses; /* NULL: none is awaited */
};

static void on_status(void *arg, struct get_result *res)
{
    struct query *q = arg;

    q->result = *res;
    res->body = (struct buf){0};
    (void)sem_post(q->responses);
}

static void begin_query(const struct surveyor_opts *o, const struct survey *s, unsigned node,
                        struct query *q, sem_t *responses)
{
    bool is_up = health_get(cluster_health(o->cluster), node).up;
    int err;

    q->args = (struct get_args){node, survey_target(s),
                                is_up ? TIMEOUT_DEFAULT_MS : KNOWN_DOWN_TIMEOUT_MS};
    if (node == o->self) {
        o->describe(o->arg, s->repeats != NULL, &q->result.body);
        q->result.err = q->result.body.err;
        return;
    }
    q->responses = responses;
    err = cluster_get_async(o->cluster, &q->args, on_status, q);
    if (err < 0) {
        q->responses = NULL;
        q->result.err = err;
    }
}

static void read_response(const struct survey *s, const struct query *q)
{
    struct node_report *r = &s->reports[q->args.node];
    int err = q->result.err;

    if (err == 0) {
        survey_read(s, q->args.node, (struct report_reader){.ring_source = "this node"},
                    buf_span(&q->result.body));
    } else {
        r->state = err_set(&r->why, STATE_DOWN, "%s", transport_strerror(err));
        r->tls_error = err;
    }
}

static int take_survey(void *opts, struct survey *s, struct err *why)
{
    const struct surveyor_opts *o = opts;
    const struct layout *l = cluster_layout(o->cluster);
    struct query *queries = survey_reset(s, l) == 0 ? calloc(l->n_nodes, sizeof(*queries)) : NULL;
    sem_t responses;

    if (queries == NULL)
        return err_set(why, -ENOMEM, "out of memory");
    (void)sem_init(&responses, 0, 0);
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (layout_is_member(l, i) && !survey_stays_down(s, i))
            begin_query(o, s, i, &queries[i], &responses);
    for (unsigned i = 0; i < l->n_nodes; i++)
        while (queries[i].responses != NULL && sem_wait(&responses) < 0)
            continue;
    for (unsigned i = 0; i < l->n_nodes; i++) {
        if (queries[i].args.target != NULL)
            read_response(s, &queries[i]);
        buf_fini(&queries[i].result.body);
    }
    (void)sem_destroy(&responses);
    free(queries);
    survey_identify_cluster(s, health_cluster(cluster_health(o->cluster)));
    return 0;
}

/* --- the findings ----------------------------------------------------------------------------- */

struct findings {
    struct survey survey;
    struct diagnosis diagnosis;
    uint64_t now_us;
    struct backup_table backups; /* empty if they are unknown; borrows from one of the next two */
    struct read_result from_quorum;
    struct value from_cache;
};

static void check_outsider(const struct surveyor_opts *o, struct findings *f)
{
    struct node_report report = {0};
    struct buf status = {0};

    o->describe(o->arg, false, &status);
    report_read_outsider(&report, buf_span(&status));
    diagnosis_add_outsider(&f->diagnosis, o->name, &report, (time_t)(f->now_us / 1000000));
    report_fini(&report);
    buf_fini(&status);
}

static void find_backups(const struct surveyor_opts *o, struct findings *f)
{
    struct read_args args = backup_read_args();

    if (f->diagnosis.available && cluster_read(o->cluster, &args, NULL, &f->from_quorum) == 0 &&
        backup_table_of_result(&f->from_quorum, &f->backups, NULL) == 0)
        return;
    if (o->backups == NULL || !backup_cache_get(o->backups, &f->from_cache, &f->backups))
        f->backups.n = 0;
}

static int find(struct surveyor_opts *o, struct findings *f)
{
    int err = observe(take_survey, o, &f->survey, NULL);

    f->now_us = cluster_now(o->cluster).now_us;
    if (err == 0)
        err = diagnosis_init(&f->diagnosis, f->survey.layout, f->survey.reports,
                             (time_t)(f->now_us / 1000000));
    if (err < 0)
        return err;
    if (!layout_is_member(f->survey.layout, o->self))
        check_outsider(o, f);
    find_backups(o, f);
    return 0;
}

static void write_json(struct findings *f, struct backup_viewer viewer, struct buf *out)
{
    struct diagnosis *d = &f->diagnosis;
    size_t shared_len = d->problems.len;
    struct json j = {.out = out};

    diagnosis_add_quotas(d, &f->survey, viewer.prefix);
    backup_jobs_diagnose_table(&f->backups, viewer, f->now_us, d);
    json_begin(&j, '{');
    field_flag(&j, "available", d->available);
    field_flag(&j, "may_stop_any", d->may_stop_any);
    field_begin(&j, "stopping", '[');
    for (const char *line = NULL; (line = diagnosis_next_stopping(d, line)) != NULL;)
        json_text(&j, line);
    json_end(&j, ']');
    diagnosis_problems_json(d, viewer.prefix.len > 0 ? KEYS_HIDDEN : KEYS_SHOWN, &j);
    json_end(&j, '}');
    if (d->problems.err < 0)
        out->err = d->problems.err;
    d->problems.len = shared_len;
}

/* --- inquiries -------------------------------------------------------------------------------- */

static void serve_waiting(struct loop_job *job)
{
    struct surveyor *s = container_of(job, struct surveyor, job);
    struct findings f = {0};
    struct inquiry *q, *next;
    int err;

    pthread_mutex_lock(&s->mutex);
    q = s->waiting;
    s->waiting = NULL;
    pthread_mutex_unlock(&s->mutex);

    err = find(&s->opts, &f);
    for (; q != NULL; q = next) {
        struct buf json = {.err = err};

        next = q->next;
        if (err == 0)
            write_json(&f, q->viewer, &json);
        q->done(q, &json);
    }
    value_fini(&f.from_cache);
    read_result_fini(&f.from_quorum);
    diagnosis_fini(&f.diagnosis);
    survey_fini(&f.survey);
}

struct surveyor *surveyor_new(const struct surveyor_opts *opts)
{
    struct surveyor *s = malloc(sizeof(*s));

    if (s != NULL)
        *s = (struct surveyor){*opts, .job.fn = serve_waiting, .mutex = PTHREAD_MUTEX_INITIALIZER};
    return s;
}

void surveyor_ask(struct surveyor *s, struct inquiry *q)
{
    int err = -ESHUTDOWN;

    pthread_mutex_lock(&s->mutex);
    if (s->state == SURVEYOR_UNUSED && (err = workers_new(1, "kv-survey", &s->thread)) == 0)
        s->state = SURVEYOR_STARTED;
    if (s->state == SURVEYOR_STARTED) {
        if (s->waiting == NULL)
            workers_post(s->thread, &s->job);
        q->next = s->waiting;
        s->waiting = q;
        err = 0;
    }
    pthread_mutex_unlock(&s->mutex);
    if (err < 0)
        q->done(q, &(struct buf){.err = err});
}

void surveyor_stop(struct surveyor *s)
{
    if (s == NULL)
        return;
    pthread_mutex_lock(&s->mutex);
    s->state = SURVEYOR_STOPPED;
    pthread_mutex_unlock(&s->mutex);
    workers_free(s->thread);
}

void surveyor_free(struct surveyor *s)
{
    if (s != NULL)
        pthread_mutex_destroy(&s->mutex);
    free(s);
}
