/* status_json.h - finds things in a parsed response. Pure; accepts NULL; results are borrowed. */
#ifndef KVFS_COMMON_STATUS_STATUS_JSON_H
#define KVFS_COMMON_STATUS_STATUS_JSON_H

#include <jansson.h>
#include <string.h>

/* Returns "" unless the member is a string. */
static inline const char *text_at(const json_t *object, const char *name)
{
    const char *value = json_string_value(json_object_get(object, name));

    return value != NULL ? value : "";
}

/* Returns a node's entry in /status, or NULL. */
static inline const json_t *status_find_node(const json_t *status, const char *id)
{
    const json_t *nodes = json_object_get(status, "nodes");

    for (size_t i = 0; i < json_array_size(nodes); i++)
        if (strcmp(text_at(json_array_get(nodes, i), "id"), id) == 0)
            return json_array_get(nodes, i);
    return NULL;
}

#endif
