/* status_json.c - a missing or mistyped field is no error, since releases differ. */
#include "common/status/status_json.h"

#include <jansson.h>
#include <string.h>

const char *text_at(const json_t *object, const char *name)
{
    const char *value = json_string_value(json_object_get(object, name));

    return value != NULL ? value : "";
}

const json_t *status_find_node(const json_t *status, const char *id)
{
    const json_t *nodes = json_object_get(status, "nodes");

    for (size_t i = 0; i < json_array_size(nodes); i++)
        if (strcmp(text_at(json_array_get(nodes, i), "id"), id) == 0)
            return json_array_get(nodes, i);
    return NULL;
}
