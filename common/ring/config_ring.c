/*
 * config_ring.c - describes a cluster.json to others: all of it, the replicas of a key, or the
 * ring, for peers that have another one; and explains to people how two rings differ.
 */
#include "common/ring/config.h"

#include <errno.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/json.h"
#include "common/text/saved.h"

/* Beyond this only the number of ids is sent, so that an answer to a stranger stays small. */
#define IDS_LEN_MAX (64u << 10)
#define SHOWN_IDS_MAX 3u

static void add_placement(struct json *j, const struct member *m)
{
    if (m->zone != NULL)
        field_text(j, "zone", m->zone);
    if (m->weight != 1)
        field_double(j, "weight", m->weight);
}

void layout_ring_json(const struct layout *l, struct buf *out)
{
    struct json j = {.out = out};
    size_t ids_len = 0;

    for (unsigned i = 0; i < l->n_nodes; i++)
        ids_len += ring_has(l->ring, i) ? strlen(l->nodes[i].id) + 3 : 0;
    json_begin(&j, '{');
    field_text(&j, "hash", ring_hash_name(ring_hash(l->ring)));
    field_number(&j, "virtual_nodes", ring_virtual_nodes(l->ring));
    field_number(&j, "replication_factor", ring_replication_factor(l->ring));
    field_number(&j, "n_nodes", ring_n_members(l->ring));
    if (ids_len <= IDS_LEN_MAX) {
        field_begin(&j, "nodes", '[');
        for (unsigned i = 0; i < l->n_nodes; i++)
            if (ring_has(l->ring, i))
                json_str(&j, span_str(l->nodes[i].id));
        json_end(&j, ']');
    }
    if (!ring_is_uniform(l->ring))
        field_flag(&j, "zones_or_weights", true);
    json_end(&j, '}');
}

void config_ring_json(const struct config *c, struct buf *out)
{
    layout_ring_json(c->layout, out);
}

/* During a change it lists the nodes of both rings: either may be the one that remains. */
static void add_layout(struct json *j, const struct layout *l, uint64_t cluster_id)
{
    char hex[17];

    field_begin(j, "nodes", '[');
    for (unsigned i = 0; i < l->n_nodes; i++) {
        if (!ring_has(l->ring, i) && l->nodes[i].state != MEMBER_JOINING)
            continue;
        json_begin(j, '{');
        field_text(j, "id", l->nodes[i].id);
        field_text(j, "addr", l->nodes[i].addr);
        add_placement(j, &l->nodes[i]);
        json_end(j, '}');
    }
    json_end(j, ']');
    field_number(j, "replication_factor", ring_replication_factor(l->ring));
    field_number(j, "virtual_nodes", ring_virtual_nodes(l->ring));
    field_text(j, "hash", ring_hash_name(ring_hash(l->ring)));
    if (cluster_id != 0) {
        (void)snprintf(hex, sizeof(hex), "%016" PRIx64, cluster_id);
        field_text(j, "cluster_id", hex);
    }
}

void config_current_json(const struct config *c, const struct layout *l, uint64_t cluster_id,
                         struct buf *out)
{
    json_t *file = json_loadb((const char *)c->text.data, c->text.len, 0, NULL), *current;
    struct buf fields = {0};
    struct json j = {.out = &fields};
    char *text = NULL;

    json_begin(&j, '{');
    add_layout(&j, l, cluster_id);
    json_end(&j, '}');
    current = json_loadb((const char *)fields.data, fields.len, 0, NULL);
    if (json_object_update_missing(current, file) == 0)
        text = json_dumps(current, JSON_INDENT(2) | JSON_REAL_PRECISION(6));
    if (text != NULL)
        buf_addf(out, "%s\n", text);
    else
        out->err = -ENOMEM;
    free(text);
    json_decref(current);
    json_decref(file);
    buf_fini(&fields);
}

void config_json(const struct config *c, const struct layout *l, struct buf *out)
{
    struct json j = {.out = out};

    json_begin(&j, '{');
    add_layout(&j, l, l->cluster != 0 ? l->cluster : c->cluster_id);
    field_number(&j, "max_value_size", c->max_value_size);
    field_text(&j, "query_plus", c->query_plus == PLUS_SPACE ? "space" : "literal");
    json_end(&j, '}');
    buf_u8(out, '\n');
}

void layout_owners_json(const struct layout *l, struct span key, struct buf *out)
{
    const unsigned *nodes = ring_replicas(l->ring, key);
    struct json j = {.out = out};

    json_begin(&j, '{');
    json_field_key(&j, "key", key);
    field_begin(&j, "replicas", '[');
    for (unsigned i = 0; i < ring_n_replicas(l->ring); i++) {
        json_begin(&j, '{');
        field_text(&j, "id", l->nodes[nodes[i]].id);
        field_text(&j, "addr", l->nodes[nodes[i]].addr);
        json_end(&j, '}');
    }
    json_end(&j, ']');
    json_end(&j, '}');
    buf_u8(out, '\n');
}

/* --- how two rings differ --------------------------------------------------------------------- */

static const char *file_name(const struct config *c)
{
    const char *slash = strrchr(c->path, '/');

    return slash != NULL ? slash + 1 : c->path;
}

static void add_number(struct buf *out, const struct config *c, const char *field,
                       const json_t *theirs, unsigned ours)
{
    if (!json_is_integer(theirs) || json_integer_value(theirs) == (json_int_t)ours)
        return;
    buf_addf(out, "; %s: %" JSON_INTEGER_FORMAT " there, %u in %s", field,
             json_integer_value(theirs), ours, file_name(c));
}

/* Ids that only one side has; the first few by name. */
struct only {
    struct buf names;
    unsigned n;
};

/* Without a note, an id with a pasted blank would look like the right one. */
static void only_add(struct only *o, const char *id)
{
    const char *comma = o->n == 0 ? "" : ", ";

    if (++o->n > SHOWN_IDS_MAX)
        return;
    if (saved_trim(span_str(id)).len < strlen(id))
        buf_addf(&o->names, "%s\"%.40s\" (with whitespace)", comma, id);
    else
        buf_addf(&o->names, "%s%.40s", comma, id);
}

static void only_tell(struct only *o, struct buf *out, const char *lead, const char *where)
{
    if (o->n > SHOWN_IDS_MAX)
        buf_addf(&o->names, " and %u more", o->n - SHOWN_IDS_MAX);
    if (o->n > 0)
        buf_addf(out, "%s%.*s only %s", lead, (int)o->names.len, (const char *)o->names.data,
                 where);
    buf_fini(&o->names);
}

static void add_nodes(struct buf *out, const struct config *c, const json_t *theirs)
{
    struct only there = {0}, here = {0};
    json_t *known = json_object();
    const char *id;

    for (size_t i = 0; i < json_array_size(theirs); i++) {
        id = json_string_value(json_array_get(theirs, i));
        if (id == NULL || known == NULL)
            continue;
        (void)json_object_set_new(known, id, json_true());
        if (config_find(c, id) < 0)
            only_add(&there, id);
    }
    for (unsigned i = 0; i < c->n_nodes && known != NULL; i++)
        if (json_object_get(known, c->nodes[i].id) == NULL)
            only_add(&here, c->nodes[i].id);
    json_decref(known);
    only_tell(&there, out, "; nodes: ", "there");
    only_tell(&here, out, there.n > 0 ? ", " : "; nodes: ", "in ");
    if (here.n > 0)
        buf_add_str(out, file_name(c));
}

void config_ring_compare(const struct config *c, struct span theirs, struct err *why)
{
    json_t *top = json_loadb(theirs.len > 0 ? (const char *)theirs.data : "", theirs.len,
                             JSON_REJECT_DUPLICATES, NULL);
    const char *hash = json_string_value(json_object_get(top, "hash"));
    const json_t *nodes = json_object_get(top, "nodes");
    struct buf out = {0};

    if (json_is_array(nodes))
        add_nodes(&out, c, nodes);
    else
        add_number(&out, c, "number of nodes", json_object_get(top, "n_nodes"), c->n_nodes);
    add_number(&out, c, "replication_factor", json_object_get(top, "replication_factor"),
               c->replication_factor);
    add_number(&out, c, "virtual_nodes", json_object_get(top, "virtual_nodes"), c->virtual_nodes);
    if (hash != NULL && strcmp(hash, ring_hash_name(c->hash)) != 0)
        buf_addf(&out, "; hash: %.40s there, %s in %s", hash, ring_hash_name(c->hash),
                 file_name(c));
    if (out.len == 0 && json_is_array(nodes) &&
        (!ring_is_uniform(c->ring) || json_is_true(json_object_get(top, "zones_or_weights"))))
        buf_addf(&out, "; a zone or weight differs from %s", file_name(c));
    /* No difference was found: the JSON is from another program, or the ids were left out of it. */
    if (out.err == 0 && out.len > 2)
        err_set(why, 0, "another ring: %.*s", (int)out.len - 2, (const char *)out.data + 2);
    else
        err_set(why, 0, "another ring");
    buf_fini(&out);
    json_decref(top);
}
