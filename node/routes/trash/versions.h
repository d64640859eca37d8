/*
 * versions.h - the versions that the trash keeps, as the HTTP API shows them to a token. Each of
 * these prepares a walk, which the caller runs. A node reads with its own rights, so the walks
 * leave out what is older than the token; the caller checks the prefix.
 */
#ifndef KVFS_NODE_ROUTES_TRASH_VERSIONS_H
#define KVFS_NODE_ROUTES_TRASH_VERSIONS_H

#include "common/base/json.h"
#include "common/proto/scope.h"
#include "node/routes/trash/walk.h"

#define VERSION_ID_SIZE 33U /* with its NUL */
#define VERSION_UNKNOWN "the trash has no such version of this key"

/* One version of a key. Starts as {0}. */
struct kept_version {
    char id[VERSION_ID_SIZE]; /* that is sought */
    struct trash_walk walk;
    /* After the walk: */
    struct buf entry_key; /* empty: there is none */
    struct record_copy rec;
    uint64_t time_us;
    bool is_of_link; /* it had other names, and may have lost this one long before */
};

/* Sets v->id. 0, or -EINVAL with the reason. */
int kept_version_choose(struct kept_version *v, struct span id, struct err *why);
void kept_version_seek(struct kept_version *v, struct span key, const struct scope *scope);
void kept_version_fini(struct kept_version *v);

/* One page of a listing. Starts as {0}. */
struct version_page {
    struct trash_walk walk;
    struct buf versions; /* a JSON array, once the page is closed */
    struct buf folders;  /* each by buf_bytes16() */
    bool has_more;
    struct buf next; /* the start_after of the next page */

    struct json json;
    uint32_t limit, n_listed, n_seen, n_skipped;
    struct buf after;
    enum { NAME_OPEN, NAME_DONE, FOLDER_DONE } state; /* of `next` */
};

/* The versions of a key, newest first; those of links come last. It borrows its arguments. */
void version_page_of_key(struct version_page *p, struct span key, struct span after_id,
                         uint32_t limit, const struct scope *scope);
/* The keys of one level that do not exist, each in its newest version, and folders with any. */
void version_page_of_deleted(struct version_page *p, struct span prefix, struct span start_after,
                             uint32_t limit, const struct scope *scope);
/* After the walk: adds the members "begins", "keys" and "prefixes" to an open object. */
void version_page_json(struct version_page *p, struct json *j);
void version_page_fini(struct version_page *p);

#endif
