/*
 * choice.c - a run may have begun before the trash's reach, where only tombstones tell of it. The
 * command that kvctl deletions prints starts at the reach. So a time that close to it takes in the
 * earlier part of the run too, or the result would pass for complete.
 */
#include "ctl/undo/choice.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* Only --program selects the removals of these. */
#define UNDO_PROGRAM "kvctl undo"
#define REDO_PROGRAM "kvctl redo"

const char *choice_own_program(const struct choice *c)
{
    const char *selected = c->filter.program;

    return selected != NULL && strcmp(selected, UNDO_PROGRAM) == 0 ? REDO_PROGRAM : UNDO_PROGRAM;
}

static bool is_in_reach(const struct choice *c, uint64_t time_us)
{
    return time_us >= c->reach->begins_us;
}

static bool is_in_time(const struct choice *c, uint64_t time_us)
{
    bool starts_at_reach = c->filter.since_us <= c->reach->begins_us + RUN_PAUSE_US;

    return time_us <= c->filter.until_us &&
           (time_us >= c->filter.since_us || (starts_at_reach && !is_in_reach(c, time_us)));
}

static bool is_anonymous(const struct trash_event *e)
{
    return e->fate == TRASH_UNSTATED && e->author.len == 0;
}

/* The end of an internal home belongs to the removal of its last name. */
static bool is_candidate(const struct choice *c, const struct trash_event *e)
{
    const char *program = e->removal.who.program;
    enum removal_kind kind = e->removal.kind;

    return is_in_time(c, e->time_us) &&
           (e->group == 0 || kind == REMOVAL_OVERWRITTEN || kind == REMOVAL_NONE) &&
           (c->filter.program != NULL ||
            (strcmp(program, UNDO_PROGRAM) != 0 && strcmp(program, REDO_PROGRAM) != 0));
}

bool choice_has_kind(const struct choice *c, enum removal_kind kind)
{
    return kind == REMOVAL_DELETED ||
           (c->has_overwritten && (kind == REMOVAL_OVERWRITTEN || kind == REMOVAL_REPLACED));
}

/* --- finding the runs --- */

int choice_note(struct choice *c, const struct trash_event *e)
{
    if (!is_candidate(c, e))
        return 0;
    if (is_anonymous(e)) {
        c->n_unstated += is_in_reach(c, e->time_us);
        return 0;
    }
    return e->removal.kind != REMOVAL_NONE && e->fate != TRASH_REPEATED ? runs_add(&c->runs, e) : 0;
}

static bool counts(const struct choice *c, const struct run *run)
{
    for (enum removal_kind kind = REMOVAL_DELETED; kind < N_REMOVAL_KINDS; kind++)
        if (choice_has_kind(c, kind) && run->parts[kind].n_keys > 0 &&
            is_in_reach(c, run->parts[kind].last_us))
            return filter_has_author(&c->filter, run->author);
    return false;
}

int choice_find_runs(struct choice *c, bool is_one_file)
{
    int rc = runs_finish(&c->runs);

    c->has_overwritten = c->filter.has_overwritten || is_one_file;
    if (rc < 0 || (c->is_chosen = calloc(c->runs.n + 1, sizeof(*c->is_chosen))) == NULL)
        return -ENOMEM;
    for (size_t i = 0; i < c->runs.n; i++) {
        c->is_chosen[i] = counts(c, &c->runs.all[i]);
        c->n_chosen += c->is_chosen[i];
    }
    return 0;
}

/* What has held a run together may lie outside the path. With both bounds its pieces are one. */
bool choice_is_ambiguous(const struct choice *c)
{
    const struct run_author *first = NULL;

    if (c->n_chosen < 2 || c->filter.has_all)
        return false;
    for (size_t i = 0; c->filter.is_bounded && i < c->runs.n; i++) {
        const struct run_author *a = c->runs.all[i].author;

        if (!c->is_chosen[i])
            continue;
        first = first != NULL ? first : a;
        if (actor_id(&a->actor) != actor_id(&first->actor) || a->who.uid != first->who.uid ||
            strcmp(a->who.program, first->who.program) != 0)
            return true;
    }
    return !c->filter.is_bounded;
}

void choice_keep_only(struct choice *c, size_t index)
{
    memset(c->is_chosen, 0, c->runs.n * sizeof(*c->is_chosen));
    c->is_chosen[index] = true;
    c->n_chosen = 1;
}

void choice_fini(struct choice *c)
{
    runs_fini(&c->runs);
    free(c->is_chosen);
}

/* --- matching --- */

/* Beyond the reach, most names have a removal of which only the time is left. */
static bool may_have_made(const struct choice *c, const struct run *run,
                          const struct trash_event *e)
{
    const struct remover *a = &run->author->who, *b = &e->removal.who;
    uint64_t margin_us = b->client != 0 || is_in_reach(c, e->time_us) ? RUN_PAUSE_US : 0;

    return e->time_us + margin_us >= run->first_us && e->time_us <= run->last_us + margin_us &&
           (b->client == 0 ||
            (a->client == b->client && a->uid == b->uid && strcmp(a->program, b->program) == 0));
}

static bool may_be_of_chosen_run(const struct choice *c, const struct trash_event *e)
{
    for (size_t i = 0; i < c->runs.n && c->runs.all[i].first_us <= e->time_us + RUN_PAUSE_US; i++)
        if (c->is_chosen[i] && may_have_made(c, &c->runs.all[i], e))
            return true;
    return false;
}

enum match choice_match(const struct choice *c, const struct trash_event *e)
{
    enum removal_kind kind = e->removal.kind;
    const struct run *run;

    if (!is_candidate(c, e))
        return MATCH_NO;
    if (is_anonymous(e))
        return is_in_reach(c, e->time_us) ? MATCH_PERHAPS : MATCH_NO;
    if (kind == REMOVAL_NONE ? e->group != 0 && !c->has_overwritten : !choice_has_kind(c, kind))
        return MATCH_NO;
    run = kind != REMOVAL_NONE ? runs_find(&c->runs, e) : NULL;
    if (run != NULL && c->is_chosen[run - c->runs.all])
        return MATCH_YES;
    if (run != NULL ? run->author->is_known : e->author.len > 0 && e->fate != TRASH_REPEATED)
        return MATCH_NO;
    return may_be_of_chosen_run(c, e) ? MATCH_PERHAPS : MATCH_NO;
}
