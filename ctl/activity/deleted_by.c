/* deleted_by.c - a key belongs to a run if that is the last to have taken a file from it. */
#include "ctl/activity/deleted_by.h"

#include <errno.h>
#include <inttypes.h>

#include "common/base/hash.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "ctl/base/output.h"

enum selected { NOT_SELECTED, OF_RUN, SEEN_OR_PARENT };

static uint64_t id_of(struct span key)
{
    return hash_xxh3(key) | 1;
}

int deleted_by_parse(const struct ctl *ctl, struct deleted_by *d, struct err *err)
{
    const char *text = ctl_option(ctl, "deleted-by");

    d->is_given = text != NULL;
    if (d->is_given && !run_id_parse(text, &d->run))
        return err_set(err, EXIT_USAGE, "--deleted-by %.100s: not a run that kvctl deletions names",
                       text);
    return EXIT_OK;
}

static bool is_of_run(const struct deleted_by *d, const struct deletion_event *e)
{
    return e->kind == DELETION_DELETED && deletion_tag(e) == d->run.tag &&
           e->latest_us >= d->run.first_us && e->time_us <= d->run.last_us;
}

/* A file must not return into a directory that lacks its rights. */
static int add_parents(struct deleted_by *d, struct span key)
{
    int rc = 0;

    while (rc == 0 && (key = key_parent(key)).len > 0)
        if (id_map_get(&d->keys, id_of(key)) == NOT_SELECTED)
            rc = id_map_set(&d->keys, id_of(key), SEEN_OR_PARENT);
    return rc;
}

static int select_keys(struct deleted_by *d, const struct merged_log *log,
                       struct key_selection selection, struct err *err)
{
    const struct deletion_event *end = log->events + log->n_events;
    bool has_run = false;
    int rc = 0;

    for (const struct deletion_event *e = log->events; rc == 0 && e < end; e++) {
        bool selects = is_of_run(d, e) && selection_has(selection, e->key);

        has_run |= selects;
        d->n_unseen -= id_map_get(&d->keys, id_of(e->key)) == OF_RUN;
        d->n_unseen += selects;
        rc = id_map_set(&d->keys, id_of(e->key), selects ? OF_RUN : NOT_SELECTED);
    }
    for (const struct deletion_event *e = log->events; rc == 0 && e < end; e++)
        if (id_map_get(&d->keys, id_of(e->key)) == OF_RUN)
            rc = add_parents(d, e->key);
    if (rc == 0 && !has_run)
        return err_set(err, -ENOENT,
                       "the logs have no such run that has deleted any of these keys");
    return rc;
}

int deleted_by_fetch(struct ctl *ctl, struct deleted_by *d, struct key_selection selection,
                     struct err *err)
{
    struct span prefix = selection.prefix;
    struct merged_log log = {0};
    int rc;

    if (!d->is_given)
        return 0;
    rc = members_find(ctl, &d->members, err);
    if (rc == 0)
        rc = logs_fetch(&d->members, key_is_marker(prefix) ? prefix : key_parent(prefix),
                        d->run.first_us, &log, err);
    if (rc == 0 && log.begins_us > d->run.first_us)
        output_warn("warning: some logs begin after the run did, so keys may be left out");
    if (rc == 0)
        rc = select_keys(d, &log, selection, err);
    merged_log_fini(&log);
    return rc;
}

bool deleted_by_has(struct deleted_by *d, struct span key)
{
    uint64_t state = d->is_given ? id_map_get(&d->keys, id_of(key)) : SEEN_OR_PARENT;

    if (state == OF_RUN) {
        d->n_unseen--;
        (void)id_map_set(&d->keys, id_of(key), SEEN_OR_PARENT); /* a change cannot fail */
    }
    return state != NOT_SELECTED;
}

int deleted_by_result(const struct deleted_by *d, int rc)
{
    if (rc != 0 || d->n_unseen == 0)
        return members_result(&d->members, rc);
    output_warn("warning: keys of the run that the snapshot does not have: %" PRIu64, d->n_unseen);
    return EXIT_ATTENTION;
}

void deleted_by_fini(struct deleted_by *d)
{
    id_map_fini(&d->keys);
}
