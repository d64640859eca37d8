/* document.h - the JSON of /usage and /quotas, from a node, which knows the token's prefix. */
#ifndef KVFS_CTL_USAGE_DOCUMENT_H
#define KVFS_CTL_USAGE_DOCUMENT_H

#include "ctl/base/command.h"
#include "ctl/base/output.h"

struct json_t;

struct document_view {
    int (*print)(const struct json_t *document); /* unless --json prints it as it is */
    void (*warn)(const struct json_t *document); /* in either case; may be NULL */
};

/* Sets *out, which the caller releases. Needs ctl_connect(). 0 or -errno. */
int document_fetch(struct ctl *ctl, const char *target, struct json_t **out, struct err *err);
/* Fetches a document, and prints it. 0 or -errno. */
int document_show(struct ctl *ctl, const char *target, struct document_view view, struct err *err);
int64_t document_number(const struct json_t *object, const char *name); /* 0 if there is none */
void document_prefix(const struct json_t *object, struct buf *out);     /* appends it, decoded */
/* Adds the object's prefix as a cell. */
void document_prefix_cell(struct table *t, const struct json_t *object);

#endif
