/* enrollment.c - which member of the cluster this process is, if any yet. */
#include "node/enrollment.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/ring/layout_draft.h"
#include "common/text/saved.h"
#include "node/http/listener.h"
#include "node/store/placement.h"
#include "node/store/set_aside.h"

static void wake_main_thread(struct membership_watcher *w)
{
    (void)w;
    (void)kill(getpid(), SIGUSR1);
}

static int open_membership(struct enrollment *e, const struct layout *first, struct err *err)
{
    if (membership_new(first, &e->membership) < 0)
        return err_set(err, -ENOMEM, "no memory");
    membership_pin(e->membership, e->cfg->cluster_id);
    membership_watch(e->membership, &e->watcher);
    return 0;
}

static void close_membership(struct enrollment *e)
{
    membership_free(e->membership);
    layout_free(e->first);
    e->membership = NULL;
    e->seen = e->first = NULL;
}

const char *enrollment_given_address(const struct options *opts, const struct config *cfg,
                                     struct err *err)
{
    int number = layout_find(cfg->layout, opts->id);

    if (opts->join != NULL)
        return opts->join;
    if (number >= 0)
        return cfg->layout->nodes[number].addr;
    for (unsigned i = 0; i < cfg->layout->n_nodes; i++) {
        const char *id = cfg->layout->nodes[i].id;

        if (span_eq(saved_trim(span_str(id)), saved_trim(span_str(opts->id)))) {
            err_set(err, number, "%s: the id \"%s\" differs from --id \"%s\" by whitespace",
                    opts->config, id, opts->id);
            return NULL;
        }
    }
    err_set(err, number, "%s: there is no node \"%s\"; a new node starts with --join HOST:PORT",
            opts->config, opts->id);
    return NULL;
}

/* A cluster that has data keeps its zones, since others would place its keys elsewhere. */
static int check_new_cluster(const struct enrollment *e, const struct backing *backing,
                             struct err *err)
{
    struct err why;
    bool empty = false;

    if (layout_check_zones(ring_spec(e->cfg->ring), NULL, &why) == 0 ||
        store_is_empty(backing->store, &empty) < 0 || !empty)
        return 0;
    return err_set(err, -EINVAL,
                   "%s: %s. If the cluster exists, use the output of 'kvctl config' instead",
                   e->opts->config, why.msg);
}

/* For a store without a layout. */
static int enroll_by_file(struct enrollment *e, const struct backing *backing, struct err *err)
{
    int number = layout_find(e->cfg->layout, e->opts->id);
    bool cluster_exists = e->cfg->cluster_id != 0 || set_aside_has_copies(backing->dir);
    bool empty = false;
    int ret = e->opts->join != NULL ? store_is_empty(backing->store, &empty) : 0;

    if (ret < 0)
        return err_set(err, ret, "--join: cannot read the store: %s", strerror(-ret));
    if (enrollment_given_address(e->opts, e->cfg, err) == NULL)
        return -ENOENT;
    if (empty)
        return 0;
    if (!cluster_exists && (ret = check_new_cluster(e, backing, err)) < 0)
        return ret;
    if (number < 0)
        return err_set(err, -EINVAL, "--join: the store has keys; a new node needs an empty one");
    /* With no peer to recover from, a new store would vote that the cluster has no keys. */
    if (cluster_exists && e->cfg->layout->n_nodes == 1 && !placement_exists(backing->store))
        log_event(EVENT_EMPTY_STORE,
                  "effect=\"waits until a node of its cluster finds it\" remedy=\"mount its "
                  "volume; a new cluster needs an empty directory and no cluster_id\"");
    else
        e->self = (uint32_t)number;
    return 0;
}

int enrollment_init(struct enrollment *e, const struct options *opts, const struct config *cfg,
                    const struct backing *backing, struct err *err)
{
    int ret;

    *e = (struct enrollment){.opts = opts, .cfg = cfg, .self = MESSAGE_NODE_NONE};
    e->watcher.changed = wake_main_thread;
    pthread_mutex_init(&e->lock, NULL);
    ret = open_membership(e, cfg->layout, err);
    if (ret < 0)
        return ret;
    ret = placement_load(backing->store, e->membership, &e->self);
    if (ret < 0)
        return err_set(err, ret, "cannot read this store's layout: %s", strerror(-ret));
    return e->self == MESSAGE_NODE_NONE ? enroll_by_file(e, backing, err) : 0;
}

void enrollment_fini(struct enrollment *e)
{
    if (e->opts == NULL)
        return;
    close_membership(e);
    buf_fini(&e->next_layout);
    pthread_mutex_destroy(&e->lock);
}

const char *enrollment_address(const struct enrollment *e)
{
    if (e->self == MESSAGE_NODE_NONE || e->displaced)
        return enrollment_given_address(e->opts, e->cfg, NULL);
    return config_locate(e->cfg, membership_layout(e->membership), e->self)->addr;
}

bool enrollment_check_addresses(struct enrollment *e, enum former_addresses former)
{
    bool was = e->displaced;

    e->displaced = e->self != MESSAGE_NODE_NONE &&
                   config_displaces(e->cfg, membership_layout(e->membership), former);
    if (e->displaced && !was)
        log_event(EVENT_DISPLACED,
                  "file=%s reason=\"most addresses in it are not those of the stored data\" "
                  "effect=\"it neither serves nor calls peers\" remedy=\"if the machines have "
                  "moved, kvctl node move all of them; if this is a copy, give the file a new "
                  "cluster_id and start with --separate; otherwise use a current file\"",
                  log_text(e->cfg->path));
    return e->displaced;
}

void enrollment_on_rejoin(void *arg, const struct rejoin *how)
{
    struct enrollment *e = arg;

    pthread_mutex_lock(&e->lock);
    if (e->next_layout.len == 0) {
        layout_encode(&e->next_layout, how->layout);
        e->next_epoch = how->layout->epoch;
        e->next_self = how->self;
        e->next_distrusted = how->distrusted;
        e->next_origin = how->origin;
    }
    pthread_mutex_unlock(&e->lock);
    wake_main_thread(NULL);
}

/*
 * A new store becomes a member only at that member's address, given or free to be bound. Otherwise
 * a second process with this id, such as one left on a former machine, would supersede it.
 */
static bool has_address(const struct enrollment *e, const struct layout *l, unsigned number)
{
    const struct member *m = config_locate(e->cfg, l, number);
    const char *given = enrollment_given_address(e->opts, e->cfg, NULL);
    struct listener *probe;

    if (given != NULL && strcasecmp(m->addr, given) == 0)
        return true;
    if (e->opts->listen != NULL)
        return strcasecmp(m->addr, e->opts->listen) == 0;
    if (e->opts->join != NULL || listener_bind(m->host, m->port, &probe, NULL) < 0)
        return false;
    listener_free(probe);
    return true;
}

static void join_if_named(struct enrollment *e, const struct layout *l)
{
    const char *id = e->opts->id, *addr = enrollment_address(e);
    int number = l->epoch > 0 ? layout_find(l, id) : -ENOENT;
    struct err remedy;

    if (number >= 0 && has_address(e, l, (unsigned)number)) {
        enrollment_on_rejoin(e, &(struct rejoin){l, (uint32_t)number, true, ORIGIN_AS_STORED});
        return;
    }
    if (number >= 0)
        err_set(&remedy, 0, "%s is a member at %s: give that to --join, or kvctl node move %s=%s",
                id, l->nodes[number].addr, id, addr);
    else if (e->opts->join != NULL && layout_find(l, id) >= 0)
        err_set(&remedy, 0, "kvctl node add %s=%s, or omit --join if it is a member", id, addr);
    else
        err_set(&remedy, 0, "kvctl node add %s=%s", id, addr);
    log_event(EVENT_WAITING_TO_JOIN, "remedy=%s", log_text(remedy.msg));
}

static enum enrollment_news compare(struct enrollment *e, const struct layout *old,
                                    const struct layout *l)
{
    if (e->self == MESSAGE_NODE_NONE)
        join_if_named(e, l);
    else if (layout_is_member(l, e->self))
        return NEWS_ADDRESS;
    else if (old == NULL || layout_is_member(old, e->self))
        log_event(EVENT_REMOVED,
                  "effect=\"this node is no longer a member, and only forwards requests\" "
                  "remedy=\"switch it off and delete its data directory, which the cluster does "
                  "not need; to add it again, start it with --join on an empty store\"");
    return NEWS_NONE;
}

enum enrollment_news enrollment_poll(struct enrollment *e)
{
    const struct layout *l = membership_layout(e->membership);
    enum enrollment_news news = l != e->seen ? compare(e, e->seen, l) : NEWS_NONE;

    e->seen = l;
    pthread_mutex_lock(&e->lock);
    if (e->next_layout.len > 0 || e->next_layout.err < 0)
        news = NEWS_NUMBER;
    pthread_mutex_unlock(&e->lock);
    return news;
}

int enrollment_renumber(struct enrollment *e, struct err *err)
{
    const struct layout *l = e->cfg->layout;

    close_membership(e);
    if (e->next_epoch > 0) {
        if (e->next_layout.err < 0 || layout_decode(buf_span(&e->next_layout), &e->first, NULL) < 0)
            return err_set(err, -ENOMEM, "no memory for the layout");
        l = e->first;
    }
    buf_fini(&e->next_layout);
    e->origin = e->next_origin;
    e->self = e->next_self;
    e->distrusted = e->next_distrusted;
    e->rejoins = true;
    e->displaced = false;
    if (e->self != MESSAGE_NODE_NONE && e->distrusted && !has_address(e, l, e->self))
        e->self = MESSAGE_NODE_NONE;
    if (e->self == MESSAGE_NODE_NONE && enrollment_given_address(e->opts, e->cfg, err) == NULL)
        return -ENOENT;
    return open_membership(e, l, err);
}
