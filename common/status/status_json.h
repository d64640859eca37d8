/* status_json.h - finds things in a parsed response. Pure; accepts NULL; results are borrowed. */
#ifndef KVFS_COMMON_STATUS_STATUS_JSON_H
#define KVFS_COMMON_STATUS_STATUS_JSON_H

struct json_t;

/* Returns "" unless the member is a string. */
const char *text_at(const struct json_t *object, const char *name);
/* Returns a node's entry in /status, or NULL. */
const struct json_t *status_find_node(const struct json_t *status, const char *id);

#endif
