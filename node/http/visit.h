/*
 * visit.h - finds the file that a visitor's URL means, as a web server would. Pure.
 *
 * A visitor is a client that reads public files without credentials. A visit tries up to three
 * keys. Each begins with the public prefix, and ".." is never resolved.
 */
#ifndef KVFS_NODE_HTTP_VISIT_H
#define KVFS_NODE_HTTP_VISIT_H

#include "common/base/buf.h"

#define VISIT_INDEX "index.html"

enum visit_state {
    VISIT_NONE,      /* the client is not a visitor */
    VISIT_FILE,      /* if the key exists, it is the response */
    VISIT_DIRECTORY, /* if the key exists, the URL names its directory but lacks the final slash */
};

struct visit {
    enum visit_state state;
    struct buf key; /* to be read; the caller checks its err, and frees it */
    size_t prefix_len;
    bool may_redirect;
};

/* False if the decoded path is empty, or names a directory whose index has too long a key. */
bool visit_is_possible(struct span path);
/* Begins with a possible path, whose first prefix_len bytes are public and end in a slash. */
struct visit visit_begin(struct span path, size_t prefix_len, bool may_redirect);
/* Call if the key does not exist. Returns true if it has set another key to try. */
bool visit_next(struct visit *v);

#endif
