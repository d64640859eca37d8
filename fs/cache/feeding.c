/* feeding.c - the change feed of a mount, as a guest of the cluster's thread. */
#include "fs/cache/feeding.h"

#include "common/base/log.h"
#include "fs/cache/unstamped.h"

int feeding_guest_start(void *arg, struct client *client, struct transport *transport)
{
    struct feeding *f = (struct feeding *)arg;

    f->client = client;
    f->transport = transport;
    return 0;
}

void feeding_guest_stop(void *arg, void (*idle)(void *idle_arg), void *idle_arg)
{
    struct feeding *f = (struct feeding *)arg;

    f->stopped = true;
    if (f->feed != NULL)
        feed_stop(f->feed, idle, idle_arg);
    else
        idle(idle_arg);
}

static void on_change(void *arg, struct span key, struct ballot version, enum feed_kind kind)
{
    struct feeding *f = arg;

    if (f->keys == NULL || keycache_note_change(f->keys, key, version))
        cache_on_change(f->inodes, key, version, kind);
}

static void on_unstamped(void *arg, struct span key, struct ballot version, enum feed_kind kind)
{
    unstamped_note(((struct feeding *)arg)->inodes, key, version, kind);
}

static void on_recall(void *arg, uint64_t tag, struct span prefix)
{
    struct feeding *f = arg;

    if (f->keys != NULL)
        keycache_note_recall(f->keys, tag, prefix);
}

static void on_live(void *arg, bool live)
{
    struct feeding *f = arg;

    if (f->keys != NULL)
        keycache_note_live(f->keys, live);
    cache_on_live(f->inodes, live);
}

static void on_partial(void *arg)
{
    cache_on_partial(((struct feeding *)arg)->inodes);
}

void feeding_on_diverged(void *inodes)
{
    if (cache_is_live(inodes)) {
        cache_on_live(inodes, false);
        cache_on_live(inodes, true);
    }
}

static void start(struct loop_job *job)
{
    struct feeding *f = container_of(job, struct feeding, start);
    struct feed_opts opts = {.client = f->client,
                             .transport = f->transport,
                             .changed = on_change,
                             .unstamped = on_unstamped,
                             .live = on_live,
                             .partial = on_partial,
                             .recalled = on_recall,
                             .arg = f,
                             .is_of_mount = true};

    if (!f->stopped && feed_new(&opts, &f->feed) < 0)
        log_event(EVENT_NO_FEED, "reason=\"no memory\" effect=\"nothing is cached\"");
}

void feeding_begin(struct feeding *f, struct cluster *cluster, struct inode_table *inodes)
{
    f->inodes = inodes;
    f->keys = cluster_keycache(cluster);
    f->start.fn = start;
    (void)cluster_post(cluster, &f->start); /* false: the cluster is closing */
}

void feeding_fini(struct feeding *f)
{
    feed_free(f->feed);
    f->feed = NULL;
}
