/*
 * heritage.c - tar sets a directory's rights after it has filled it. So a directory passes on what
 * it had before the import, or has inherited itself. If its member has an ACL, the archive was made
 * with --acls; its entries then have exactly the ACLs of their members, and inherit nothing.
 */
#include "ctl/write/heritage.h"

#include <sys/stat.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/attrs/rights.h"
#include "common/proto/keypath.h"
#include "ctl/archive/member.h"

#define PASSES_NOTHING UINT64_MAX
#define PARENT_MODE (S_IFDIR | 0755) /* what tar asks for under the usual umask */

static uint64_t id_of(struct span dir)
{
    return max_u64(hash_xxh3(dir), 1);
}

static int read_marker(struct heritage *h, struct span key, uint64_t *number)
{
    struct read_result res = {0};
    const struct record *marker = &res.rec.rec;
    struct buf bytes = {0};
    int rc = cluster_read(h->keys->cluster, &(struct read_args){.key = key}, NULL, &res);

    if (rc < 0) {
        *h->keys->err = res.why;
    } else if (marker_is_inheritable(marker)) {
        buf_u32(&bytes, marker->mode);
        buf_u32(&bytes, marker->gid);
        buf_add_span(&bytes, marker->attrs);
        *number = id_of(buf_span(&bytes));
        rc = bytes.err < 0 ? bytes.err : link_table_add(&h->passed, *number, buf_span(&bytes));
    }
    buf_fini(&bytes);
    read_result_fini(&res);
    return rc;
}

/* For a directory that exists. The root is empty. */
static int find_number(struct heritage *h, struct span dir, uint64_t *number)
{
    struct span key = dir.len > 0 ? dir : span_str(ROOT_KEY);
    unsigned flags;
    int rc;

    *number = id_map_get(&h->numbers, id_of(dir));
    if (*number != 0)
        return 0;
    *number = PASSES_NOTHING;
    rc = known_keys_find(h->keys, key, &flags);
    if (rc == 0 && (flags & KNOWN_MAY_PASS_ON))
        rc = read_marker(h, key, number);
    return rc < 0 ? rc : id_map_set(&h->numbers, id_of(dir), *number);
}

/* Sets *out to the marker from which the key inherits, and notes that of its new directories. */
static int find_source(struct heritage *h, struct span key, struct span new_dir, struct record *out)
{
    uint64_t number;
    int rc = find_number(h, key_parent(new_dir.len > 0 ? new_dir : key), &number);
    struct cursor c = cursor_of(link_table_find(&h->passed, number));

    *out = (struct record){0};
    if (cursor_left(&c) > 0) {
        out->mode = cursor_u32(&c);
        out->gid = cursor_u32(&c);
        out->attrs = cursor_bytes(&c, cursor_left(&c));
    }
    for (struct span dir = key_is_marker(key) ? key : key_parent(key);
         rc == 0 && new_dir.len > 0 && dir.len >= new_dir.len; dir = key_parent(dir))
        rc = id_map_set(&h->numbers, id_of(dir), number);
    return rc;
}

static int create(struct heritage *h, const struct record *dir, uint32_t mode, struct record *out)
{
    const struct creation c = {dir, mode, .has_user = true, .uid = geteuid(), .gid = getegid()};

    buf_clear(&h->attrs);
    return rights_of_new_key(&c, out, &h->attrs);
}

int heritage_apply(struct heritage *h, struct span key, struct span new_dir, struct record *rec)
{
    struct record dir, made = {0};
    uint64_t number;
    int rc = find_source(h, key, new_dir, &dir);

    if (rc == 0 && member_has_acl(rec))
        return key_is_marker(key) ? id_map_set(&h->numbers, id_of(key), PASSES_NOTHING) : 0;
    if (rc == 0 && key_is_marker(key) && new_dir.len == 0)
        return find_number(h, key, &number); /* before the member changes its marker */
    if (rc < 0 || dir.mode == 0)
        return rc;
    rc = create(h, &dir, rec->mode, &made);
    /* tar creates with the owner's permissions, and calls chmod only if there are others. */
    if ((rec->mode & ALLPERMS & ~S_IRWXU) == 0)
        rec->mode = made.mode;
    acl_apply_mode(&h->attrs, rec->mode);
    buf_add_span(&h->attrs, rec->attrs);
    rec->attrs = buf_span(&h->attrs);
    if (rc == -ENOSPC || h->attrs.len > ATTRS_LEN_MAX)
        return err_set(h->keys->err, -E2BIG, "its attributes leave no room for the default ACL");
    return rc < 0 ? rc : h->attrs.err;
}

int heritage_of_parent(struct heritage *h, struct span dir, struct span new_dir, struct record *out)
{
    struct record source;
    int rc = find_source(h, dir, new_dir, &source);

    *out = (struct record){0};
    if (rc < 0 || source.mode == 0)
        return rc;
    rc = create(h, &source, PARENT_MODE, out);
    out->attrs = buf_span(&h->attrs);
    out->mtime_ns = (int64_t)cluster_now(h->keys->cluster).now_us * 1000;
    out->ctime_ns = out->atime_ns = out->mtime_ns;
    return rc;
}

void heritage_fini(struct heritage *h)
{
    id_map_fini(&h->numbers);
    link_table_fini(&h->passed);
    buf_fini(&h->attrs);
}
