/* requests.h - the HTTP and S3 requests of a tree's client. */
#ifndef KVFS_TESTS_WHOLE_TREES_REQUESTS_H
#define KVFS_TESTS_WHOLE_TREES_REQUESTS_H

#include "tests/whole/trees/tree.h"

enum interface { VIA_HTTP, VIA_S3 };

enum interface draw_interface(void);
/* Creates S3 credentials, if the world needs them and has none. Blocks. */
void requests_set_up(void);
/* Appends their signature to *query, which holds that of the call. */
void requests_sign(struct http_call call, struct buf *query);
/*
 * Like do_http(), as the tree's next call. Its response stays in t->response until the next one.
 * For S3, list the x-amz-* headers and the query's parameters in sorted order.
 * -ENXIO: the value would break a special file. -ENOTDIR: the key would hide a symlink.
 */
int send_request(struct tree *t, enum interface via, struct http_call call);
struct key header_of(const struct tree *t, const char *name); /* or "" */
/* Takes everything up to the end of the next such element from *xml. Returns its text, or {0}. */
struct span take_element(struct span *xml, const char *name);

/* True if the client may store a value at the place, and the model knows the result. */
bool prepare_store(struct tree *t, unsigned place);
/*
 * metadata: what replaces the user.* attributes; NULL: they stay. source: of the file that a new
 * one is a copy of; may be NULL.
 */
void note_store(struct tree *t, unsigned place, struct contents bytes,
                const struct attributes *metadata, const struct attributes *source);

#endif
