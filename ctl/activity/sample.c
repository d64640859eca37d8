/* sample.c - fetches and reads the documents about clients. */
#include "ctl/activity/sample.h"

#include <jansson.h>
#include <string.h>

#include "common/base/hash.h"

static const char *const identity[] = {"client", "kind", "address", "token", "version"};
#define N_IDENTITY (sizeof(identity) / sizeof(identity[0]))

int sample_take(struct members *m, const char *target, struct sample *out, struct err *err)
{
    struct buf body = {0};
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < m->layout->n_nodes; i++) {
        rc = members_get(m, i, target, &body, err);
        if (rc <= 0)
            continue;
        out->documents[i] = json_loadb((const char *)body.data, body.len, 0, NULL);
        rc = out->documents[i] != NULL ? 0 : members_drop(m, i, "it has sent no JSON", err);
    }
    buf_fini(&body);
    return rc;
}

void sample_fini(struct sample *s)
{
    for (unsigned i = 0; i < LAYOUT_NODES_MAX; i++)
        json_decref(s->documents[i]);
    *s = (struct sample){0};
}

const char *sample_text(const json_t *client, const char *name)
{
    const char *text = json_string_value(json_object_get(client, name));

    return text != NULL ? text : "-";
}

uint64_t sample_number(const json_t *object, const char *name)
{
    json_int_t n = json_integer_value(json_object_get(object, name));

    return n > 0 ? (uint64_t)n : 0;
}

/* A machine may reach each node from another address, so that counts only if it is in the name. */
uint64_t sample_client_id(const json_t *client)
{
    uint64_t id = 0;

    for (size_t i = 0; i < N_IDENTITY; i++)
        if (strcmp(identity[i], "address") != 0)
            id = hash_fmix64(id) ^ hash_xxh3(span_str(sample_text(client, identity[i])));
    return id | 1;
}

bool sample_is_node(const json_t *client)
{
    return strcmp(sample_text(client, "kind"), "node") == 0;
}

void sample_add_identity(struct json *j, const json_t *client)
{
    for (size_t i = 0; i < N_IDENTITY; i++)
        field_text_if(j, identity[i], json_is_string(json_object_get(client, identity[i])),
                      sample_text(client, identity[i]));
}
