/* parents.c - collects ceilings, and runs the nodes' descent with them. */
#include "ctl/write/parents.h"

#include <errno.h>

#include "common/base/log.h"
#include "common/client/names/ceilings.h"
#include "common/proto/attrs/rights.h"
#include "common/proto/keypath.h"
#include "ctl/archive/member.h"

static struct op *start_reading(struct client *c, void *args, op_done_fn *done, void *arg)
{
    return ceilings_read_dirs(c, args, done, arg);
}

static struct op *start_making(struct client *c, void *args, op_done_fn *done, void *arg)
{
    return ceilings_make_dirs_above(c, args, done, arg);
}

int parents_make_for_copy(struct cluster *cluster, struct span from, bool is_implicit,
                          struct span to, struct err *err)
{
    struct buf ceilings = {0};
    struct ceilings_args args = {from, to, &ceilings, is_implicit};
    int rc = cluster_run(cluster, start_reading, &args, NULL, err);

    if (rc == -ENOENT)
        err_set(err, rc, "the source has been renamed meanwhile");
    if (rc == 0)
        rc = cluster_run(cluster, start_making, &args, NULL, err);
    buf_fini(&ceilings);
    return rc;
}

/* Drops the ceiling if the cluster's own root keeps out the same users. */
static int pass_live_root(struct cluster *cluster, struct buf *ceilings, struct err *err)
{
    const struct read_args args = {.key = span_str(ROOT_KEY)};
    struct read_result res = {0};
    int rc = cluster_read(cluster, &args, NULL, &res);

    if (rc == 0 && record_is_live(&res.rec.rec) && member_is_root(args.key, &res.rec.rec))
        ceilings_pass(ceilings, LEVEL_TOP, &res.rec.rec);
    if (rc < 0 && rc != -EACCES)
        *err = res.why;
    read_result_fini(&res);
    return rc == -EACCES ? 0 : rc;
}

int parents_make_for_root(struct cluster *cluster, const struct record *root, struct span dir,
                          struct err *err)
{
    struct buf ceilings = {0}, entry = {0};
    int rc;

    if (root != NULL) {
        struct record live = *root;

        live.version = (struct ballot){.counter = 1, .proposer = 1}; /* an archive has none */
        ceilings_add_dir(&ceilings, &live, LEVEL_TOP, LEVEL_TOP);
    }
    buf_add_span(&entry, dir);
    buf_u8(&entry, '-'); /* the descent ends above this key */
    rc = ceilings.len > 0 ? pass_live_root(cluster, &ceilings, err) : ceilings.err;
    if (rc == 0)
        rc = entry.err;
    if (rc == 0)
        rc = cluster_run(cluster, start_making,
                         &(struct ceilings_args){.to = buf_span(&entry), .ceilings = &ceilings},
                         NULL, err);
    if (rc == 0 && ceilings.len > 0)
        rc = err_set(err, -EPERM,
                     "the directory %s admits users whom the saved one kept out; restore --into a "
                     "new directory",
                     log_quote(dir.data, dir.len));
    buf_fini(&ceilings);
    buf_fini(&entry);
    return rc;
}
