/* append_only.c - the verdicts, and the search for a file above a new object. */
#include "node/s3/core/append_only.h"

#include <errno.h>
#include <string.h>

#include "common/base/private_errors.h"
#include "common/client/names/known_dirs.h"
#include "common/proto/key_class.h"
#include "node/s3/core/each.h"
#include "node/s3/core/operation.h"
#include "node/s3/protocol/metadata.h"

static bool is_excepted(const struct s3_request *rq, struct span key)
{
    return prefix_list_find(&rq->terms.exceptions, key).len > 0;
}

/* Success must not stand for a change of the metadata that was not made. */
static bool is_same_object(const struct s3_object *o, const struct record *cur)
{
    struct integrity stored;
    struct buf metadata = {};
    bool is_same;

    if (cur->size != o->patch.size || !integrity_of_record(cur, &stored) ||
        stored.md5.algorithm == ALGORITHM_NONE || !digest_eq(&stored.md5, &o->integrity.md5) ||
        stored.n_parts != o->integrity.n_parts)
        return false;
    metadata_of_record(cur, &metadata);
    is_same = metadata.err == 0 && span_eq(buf_span(&metadata), buf_span(&o->metadata));
    buf_fini(&metadata);
    return is_same;
}

int append_only_check_store(const struct s3_request *rq, const struct record *cur)
{
    if (!rq->terms.appends || !record_is_live(cur) || rq->multipart.part > 0)
        return 0;
    if (is_excepted(rq, rq->name.key) && cur->links.group == 0) /* its other names may not be */
        return 0;
    return is_same_object(&rq->object, cur) ? -EALREADY : ONLY_APPENDS;
}

int append_only_check_deletion(const struct s3_request *rq, struct span key)
{
    return !rq->terms.appends || key_class_of(key) == KEY_PART || is_excepted(rq, key)
               ? 0
               : ONLY_APPENDS;
}

/* --- files above the object --- */

/* Returns the directory that ends at the last slash of the object's key; a marker is its own. */
static struct span innermost_dir(const struct s3_request *rq)
{
    struct span key = rq->name.key;

    return key.data[key.len - 1] == '/' ? key : key_parent(key);
}

static void name_of_dir(struct s3_request *rq, size_t i, struct buf *out)
{
    struct span dir = innermost_dir(rq);

    while (i-- > 0)
        dir = key_parent(dir);
    buf_add(out, dir.data, dir.len - 1);
}

/* -EACCES is a hard link to a file beyond the prefix, and refuses as well. */
static int refuse_file(struct s3_request *rq, size_t i, struct read_result *res)
{
    (void)rq, (void)i;
    return res->err == 0 && record_is_live(&res->rec.rec) ? ONLY_APPENDS : res->err;
}

static void remember_and_run(struct s3_request *rq)
{
    known_dirs_add(rq->s3->clear_dirs, innermost_dir(rq), rq->dirs_generation);
    rq->op->run(rq);
}

void append_only_run(struct s3_request *rq)
{
    static const struct each_ops ops = {.key = name_of_dir, .on_read = refuse_file};
    struct inheritance *in = &rq->service->inheritance;
    size_t n_dirs = 0;

    if (rq->terms.appends && rq->op->appending == APPENDING_STORES) {
        rq->dirs_generation = in->generation(in);
        for (struct span dir = innermost_dir(rq);
             dir.len > rq->name.dir.len &&
             !known_dirs_has(rq->s3->clear_dirs, dir, rq->dirs_generation);
             dir = key_parent(dir))
            n_dirs++;
    }
    if (n_dirs == 0)
        rq->op->run(rq);
    else
        s3_each(rq, &ops, n_dirs, remember_and_run);
}
