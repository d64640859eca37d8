/* directory.c - conditional writes of a volume's marker, and the deletion of the keys below it. */
#include "csi/provisioner/directory.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>

#include "common/client/keys/delete_prefix.h"
#include "common/cluster/cluster_move.h"
#include "common/cluster/cluster_usage.h"
#include "common/proto/attrs/attr_list.h"

/* Backups keep a trusted attribute, and only a privileged pod can change one. */
#define HANDLE_ATTR "trusted.kvfs.volume"
/* A pod may run as any user. The prefix keeps out the users of a mount of the whole cluster. */
#define VOLUME_MODE 0777U
#define PREFIX_MODE 0700U

#define READY_TIMEOUT_MS 1000U
#define DISK_AGE_MAX_US 1000000U
#define ROOM_MIN (1U << 20)
#define TURN_US 5000000U

static int explain(int err, const struct err *cause, struct err *why)
{
    return err < 0 ? err_set(why, err, "%s", cause->msg[0] != '\0' ? cause->msg : strerror(-err))
                   : 0;
}

int directory_init(struct directory *dir, struct cluster *cluster, const char *prefix,
                   const char *handle, struct err *why)
{
    if (volume_check_handle(handle, why) < 0)
        return -EINVAL;
    *dir = (struct directory){.cluster = cluster, .prefix = prefix};
    (void)snprintf(dir->handle, sizeof(dir->handle), "%s", handle);
    (void)snprintf(dir->key, sizeof(dir->key), "%s%s/", prefix, handle);
    return 0;
}

/* --- reading --- */

static bool is_own(struct span handle, const struct record *marker)
{
    struct span value;

    return record_is_live(marker) && xattr_find(marker->attrs, HANDLE_ATTR, &value) &&
           span_eq(value, handle);
}

static struct list_args entries_of(struct span key, uint32_t limit)
{
    return (struct list_args){.prefix = key, .start_after = key, .limit = limit};
}

static int await_moves(const struct directory *dir, struct span key, struct err *why)
{
    struct move_check moves = {.patience_ms = READY_TIMEOUT_MS};
    int err;

    move_check_path(&moves, key);
    err = cluster_check_moves(dir->cluster, &moves, NULL, why);
    return err == -EAGAIN ? err_set(why, -EBUSY, "the directory %s is being renamed", dir->key)
                          : err;
}

static int inspect(const struct directory *dir, struct span key, struct directory_state *out,
                   struct err *why)
{
    struct list_args first = entries_of(key, 1);
    struct read_result marker = {0};
    struct list_result page = {0};
    const struct record *rec = &marker.rec.rec;
    int err = await_moves(dir, key, why);

    if (err == 0)
        err = explain(cluster_read(dir->cluster, &(struct read_args){.key = key}, NULL, &marker),
                      &marker.why, why);
    if (err == 0)
        err = explain(cluster_list(dir->cluster, &first, NULL, &page), &page.why, why);
    if (err == 0) {
        *out = (struct directory_state){DIRECTORY_ABSENT, page.n > 0, rec->seq};
        if (record_is_live(rec) || out->has_entries)
            out->owner = is_own(span_str(dir->handle), rec) ? DIRECTORY_OWN : DIRECTORY_FOREIGN;
    }
    list_result_fini(&page);
    read_result_fini(&marker);
    return err;
}

int directory_inspect(const struct directory *dir, struct directory_state *out, struct err *why)
{
    int err = cluster_wait_ready(dir->cluster, READY_TIMEOUT_MS, why);

    return err < 0 ? err : inspect(dir, span_str(dir->key), out, why);
}

int directory_check_room(const struct directory *dir, struct err *why)
{
    struct disk_query query = {span_str(dir->key), .needed = ROOM_MIN,
                               .max_age_us = DISK_AGE_MAX_US};

    return cluster_run(dir->cluster, cluster_query_disks, &query, NULL, why);
}

/* --- the marker --- */

static int write_marker(const struct directory *dir, struct write_args args, struct err *why)
{
    struct write_result res = {0};
    int err = explain(cluster_write(dir->cluster, &args, NULL, &res), &res.why, why);

    write_result_fini(&res);
    return err;
}

static int64_t now_ns(const struct directory *dir)
{
    return (int64_t)cluster_now(dir->cluster).now_us * 1000;
}

struct creation {
    struct record marker;
    uint64_t seq; /* of the record that it may replace */
};

static int edit_create(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    const struct creation *c = ctx;

    (void)cur_value;
    next->rec = c->marker;
    next->replaces = true;
    return record_is_live(cur) || cur->seq != c->seq ? -ESTALE : 0;
}

static int create(const struct directory *dir, const char *key, struct creation *c, struct err *why)
{
    struct record *marker = &c->marker;

    if (getentropy(&marker->rdev, sizeof(marker->rdev)) < 0)
        return err_set(why, -EIO, "cannot draw an inode number: %s", strerror(errno));
    marker->rdev = inode_number_from(marker->rdev) | 2; /* 0 is no number, and 1 is the root's */
    marker->mtime_ns = marker->ctime_ns = marker->atime_ns = now_ns(dir);
    return write_marker(
        dir, (struct write_args){.key = span_str(key), .edit = edit_create, .ctx = c}, why);
}

/* An existing prefix keeps its rights, also one without a marker. */
static int create_prefix(const struct directory *dir, struct err *why)
{
    struct directory_state seen = {0};
    int err = inspect(dir, span_str(dir->prefix), &seen, why);

    if (err < 0 || seen.owner != DIRECTORY_ABSENT)
        return err;
    return create(dir, dir->prefix, &(struct creation){{.mode = S_IFDIR | PREFIX_MODE}, seen.seq},
                  why);
}

int directory_create(const struct directory *dir, const struct directory_state *seen,
                     struct err *why)
{
    struct buf attrs = {0};
    int err = xattr_set(&attrs, HANDLE_ATTR, span_str(dir->handle));
    struct creation c = {{.mode = S_IFDIR | VOLUME_MODE, .attrs = buf_span(&attrs)}, seen->seq};

    if (err == 0)
        err = create_prefix(dir, why);
    if (err == 0)
        err = create(dir, dir->key, &c, why);
    buf_fini(&attrs);
    return err;
}

struct deletion {
    struct span handle;
    int64_t now_ns;
};

static int edit_remove(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    const struct deletion *r = ctx;

    (void)cur_value;
    next->rec = (struct record){.flags = RECORD_TOMBSTONE, .mtime_ns = r->now_ns};
    return record_is_live(cur) && !is_own(r->handle, cur) ? -ESTALE : 0;
}

int directory_remove(const struct directory *dir, struct err *why)
{
    struct deletion r = {span_str(dir->handle), now_ns(dir)};

    return write_marker(
        dir, (struct write_args){.key = span_str(dir->key), .edit = edit_remove, .ctx = &r}, why);
}

/* --- the entries --- */

static struct op *start_deletion(struct client *c, void *page, op_done_fn *done, void *arg)
{
    return client_delete_prefix(c, page, done, arg);
}

static int delete_pages(const struct directory *dir, struct err *why)
{
    struct list_args list = entries_of(span_str(dir->key), LIST_LIMIT_DEFAULT);
    struct prefix_deletion page = {0};
    uint64_t until_us = 0;
    int err;

    do {
        struct buf position = page.next;

        page = (struct prefix_deletion){.list = list};
        err = cluster_run(dir->cluster, start_deletion, &page, NULL, why);
        buf_fini(&position);
        list.start_after = buf_span(&page.next);
        if (until_us == 0) /* the first page had to pass the tombstones of all earlier turns */
            until_us = clock_now_us() + TURN_US;
    } while (err == 0 && page.more && clock_now_us() < until_us);
    buf_fini(&page.next);
    return err;
}

int directory_empty(const struct directory *dir, struct err *why)
{
    struct directory_state left = {0};
    int err = delete_pages(dir, why);

    if (err == 0)
        err = inspect(dir, span_str(dir->key), &left, why);
    return err == 0 && left.has_entries ? -EINPROGRESS : err;
}
