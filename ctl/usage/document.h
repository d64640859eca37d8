/* document.h - the JSON of /usage and /quotas, from a node, which knows the token's prefix. */
#ifndef KVFS_CTL_USAGE_DOCUMENT_H
#define KVFS_CTL_USAGE_DOCUMENT_H

#include "ctl/base/command.h"
#include "ctl/base/output.h"

struct json_t;
typedef int document_print_fn(const struct json_t *document);

/* Fetches a document, and prints it: as it is with --json, otherwise by print(). 0 or -errno. */
int document_show(struct ctl *ctl, const char *target, document_print_fn *print, struct err *err);
int64_t document_number(const struct json_t *object, const char *name); /* 0 if there is none */
/* Adds the object's prefix as a cell. */
void document_prefix_cell(struct table *t, const struct json_t *object);

#endif
