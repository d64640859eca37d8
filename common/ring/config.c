/*
 * config.c - reads cluster.json, checks every field, and builds the ring.
 *
 * A wrong configuration is refused as a whole, with a message that names the file, the field and
 * what was found there. Nothing is guessed, rounded or ignored. The helpers put the field's name
 * into the message, config_parse() puts the file in front.
 */
#include "common/ring/config.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/base/nearest.h"
#include "common/base/text.h"
#include "common/ring/layout_draft.h"
#include "common/text/saved.h"

#define FILE_LEN_MAX (16u << 20) /* some 200,000 nodes */
#define FIELD_LEN_MAX 64u        /* "nodes[123].addr" */
#define SHOWN_LEN_MAX 80u        /* of a value in a message */

static const char *const top_fields[] = {"nodes", "replication_factor", "virtual_nodes",
                                         "hash",  "max_value_size",     "query_plus",
                                         "tls",   "auth",               "cluster_id"};
static const char *const tls_fields[] = {"ca_file", "mode"};
static const char *const auth_fields[] = {"admin_sha256", "node_token_file", "token_file",
                                          "allow_anonymous"};
static const char *const node_fields[] = {"id", "addr", "zone", "weight"};

#define N_ELEMENTS(a) (sizeof(a) / sizeof((a)[0]))

/* --- JSON values in messages ------------------------------------------------------------------ */

static const char *type_name(json_type type)
{
    switch (type) {
    case JSON_OBJECT:
        return "an object";
    case JSON_ARRAY:
        return "an array";
    case JSON_STRING:
        return "a string";
    case JSON_INTEGER:
        return "an integer";
    case JSON_REAL:
        return "a number with a fraction or exponent";
    case JSON_TRUE:
    case JSON_FALSE:
        return "a boolean";
    case JSON_NULL:
        break;
    }
    return "null";
}

/* Formats a value as printable JSON, truncated to fit a message. */
static const char *show(const json_t *value, char out[SHOWN_LEN_MAX])
{
    size_t n;

    /* json_dumpb() adds no NUL, and writes only as many whole pieces as fit. */
    memset(out, 0, SHOWN_LEN_MAX);
    n = json_dumpb(value, out, SHOWN_LEN_MAX - 4,
                   JSON_ENCODE_ANY | JSON_COMPACT | JSON_ENSURE_ASCII);
    if (n > SHOWN_LEN_MAX - 4)
        memcpy(out + strlen(out), "...", 4);
    return out;
}

static int check_type(const char *field, const json_t *value, json_type wanted, struct err *err)
{
    char shown[SHOWN_LEN_MAX];

    if (json_typeof(value) == wanted)
        return 0;
    if (json_is_null(value))
        return err_set(err, -EINVAL, "%s: needs %s, found null", field, type_name(wanted));
    return err_set(err, -EINVAL, "%s: needs %s, found %s: %s", field, type_name(wanted),
                   type_name(json_typeof(value)), show(value, shown));
}

/* --- unknown fields --------------------------------------------------------------------------- */

static const char *nearest_field(const char *name, const char *const *known, size_t n_known)
{
    size_t nearest = 0;

    for (size_t i = 1; i < n_known; i++) {
        if (nearest_distance(name, known[i]) < nearest_distance(name, known[nearest]))
            nearest = i;
    }
    return known[nearest];
}

/* where: the field that holds the object, followed by ": ". */
static int check_fields(const char *where, json_t *object, const char *const *known, size_t n_known,
                        struct err *err)
{
    for (void *it = json_object_iter(object); it != NULL; it = json_object_iter_next(object, it)) {
        const char *name = json_object_iter_key(it), *nearest = nearest_field(name, known, n_known);
        char shown[SHOWN_LEN_MAX], value[SHOWN_LEN_MAX];
        json_t *quoted;

        if (strcmp(name, nearest) == 0)
            continue;
        quoted = json_string(name);
        if (quoted == NULL)
            return -ENOMEM;
        err_set(err, -EINVAL, "%sunknown field %s: %s, the nearest known one is \"%s\"", where,
                show(quoted, shown), show(json_object_iter_value(it), value), nearest);
        json_decref(quoted);
        return -EINVAL;
    }
    return 0;
}

/* --- single fields ---------------------------------------------------------------------------- */

/* Reads an optional integer. *out keeps its default if the field is missing. */
static int get_integer(json_t *object, const char *field, uint64_t min, uint64_t max, uint64_t *out,
                       struct err *err)
{
    json_t *value = json_object_get(object, field);
    json_int_t n;
    int e;

    if (value == NULL)
        return 0;
    e = check_type(field, value, JSON_INTEGER, err);
    if (e < 0)
        return e;
    n = json_integer_value(value);
    if (n < (json_int_t)min)
        return err_set(err, -EINVAL, "%s: %" JSON_INTEGER_FORMAT " is below %llu", field, n,
                       (unsigned long long)min);
    if ((uint64_t)n > max)
        return err_set(err, -EINVAL, "%s: %" JSON_INTEGER_FORMAT " is above %llu", field, n,
                       (unsigned long long)max);
    *out = (uint64_t)n;
    return 0;
}

/* Reads an optional field that is one of two words. *out: it is `other`, not the default. */
static int get_choice(json_t *top, const char *field, const char *usual, const char *other,
                      bool *out, struct err *err)
{
    json_t *value = json_object_get(top, field);
    char shown[SHOWN_LEN_MAX];
    int e;

    if (value == NULL)
        return 0;
    e = check_type(field, value, JSON_STRING, err);
    if (e < 0)
        return e;
    *out = strcmp(json_string_value(value), other) == 0;
    if (!*out && strcmp(json_string_value(value), usual) != 0)
        return err_set(err, -EINVAL, "%s: %s is neither \"%s\" nor \"%s\"", field,
                       show(value, shown), usual, other);
    return 0;
}

/* Reads an optional string, borrowed from object. *out keeps its default if it is missing. */
static int get_text(json_t *object, const char *field, const char **out, struct err *err)
{
    json_t *value = json_object_get(object, field);

    if (value == NULL)
        return 0;
    if (!json_is_string(value))
        return check_type(field, value, JSON_STRING, err);
    if (json_string_length(value) == 0)
        return err_set(err, -EINVAL, "%s: \"\" is empty", field);
    *out = json_string_value(value);
    return 0;
}

/* Reads a string that node i must have. *out borrows from node. */
static int get_string(json_t *node, size_t i, const char *name, const char **out, struct err *err)
{
    json_t *value = json_object_get(node, name);
    char field[FIELD_LEN_MAX];
    int e;

    (void)snprintf(field, sizeof(field), "nodes[%zu].%s", i, name);
    if (value == NULL)
        return err_set(err, -EINVAL, "%s: missing", field);
    e = check_type(field, value, JSON_STRING, err);
    if (e < 0)
        return e;
    if (json_string_length(value) == 0)
        return err_set(err, -EINVAL, "%s: \"\" is empty", field);
    *out = json_string_value(value);
    return 0;
}

/* --- nodes ------------------------------------------------------------------------------------ */

/* The ids and addresses found so far, each with the index of its node. */
struct seen {
    json_t *ids, *addrs;
};

static int remember(json_t *seen, const char *what, const char *name, size_t i, const char *shown,
                    struct err *err)
{
    json_t *before = json_object_get(seen, name);

    if (before != NULL)
        return err_set(err, -EINVAL,
                       "nodes[%zu].%s: \"%s\" is also that of nodes[%" JSON_INTEGER_FORMAT "]", i,
                       what, shown, json_integer_value(before));
    return json_object_set_new(seen, name, json_integer((json_int_t)i)) == 0 ? 0 : -ENOMEM;
}

/* Compares addresses in one spelling: letters in lower case, IPv6 in its shortest form. */
static int remember_addr(json_t *seen, size_t i, const struct config_node *node, struct err *err)
{
    char name[17];

    (void)snprintf(name, sizeof(name), "%llx",
                   (unsigned long long)address_hash(node->host, node->port));
    return remember(seen, "addr", name, i, node->addr, err);
}

static int get_placement(json_t *node, struct config_node *out, struct err *err)
{
    json_t *weight = json_object_get(node, "weight");
    char shown[SHOWN_LEN_MAX];
    const char *zone = NULL;
    int e = get_text(node, "zone", &zone, err);

    out->weight = RING_WEIGHT_ONE;
    if (weight != NULL && !json_is_number(weight))
        return err_set(err, -EINVAL, "weight: needs a number, found %s: %s",
                       type_name(json_typeof(weight)), show(weight, shown));
    if (weight != NULL && ring_weight(json_number_value(weight), &out->weight) < 0)
        return err_set(err, -EINVAL, "weight: %s is not " RING_WEIGHT_RANGE, show(weight, shown));
    if (zone == NULL)
        return e;
    if (strlen(zone) > NODE_ID_LEN_MAX)
        return err_set(err, -EINVAL, "zone: %zu bytes are over %u", strlen(zone), NODE_ID_LEN_MAX);
    out->zone = strdup(zone);
    return out->zone != NULL ? 0 : err_set(err, -ENOMEM, "zone: no memory");
}

static int get_node(json_t *value, size_t i, struct seen *seen, struct config_node *out,
                    struct err *err)
{
    char field[FIELD_LEN_MAX];
    const char *id, *addr;
    int e;

    (void)snprintf(field, sizeof(field), "nodes[%zu]", i);
    e = check_type(field, value, JSON_OBJECT, err);
    if (e < 0)
        return e;
    (void)snprintf(field, sizeof(field), "nodes[%zu]: ", i);
    e = check_fields(field, value, node_fields, N_ELEMENTS(node_fields), err);
    if (e == 0)
        e = get_string(value, i, "id", &id, err);
    if (e == 0)
        e = get_string(value, i, "addr", &addr, err);
    if (e < 0)
        return e;
    if (strlen(id) > NODE_ID_LEN_MAX)
        return err_set(err, -EINVAL, "nodes[%zu].id: \"%.32s...\" of %zu bytes is over %u", i, id,
                       strlen(id), NODE_ID_LEN_MAX);
    out->id = strdup(id);
    out->addr = strdup(addr);
    if (out->id == NULL || out->addr == NULL)
        return -ENOMEM;
    e = config_split_addr(addr, &out->host, &out->port, err);
    if (e < 0)
        return err_wrap(err, e, "nodes[%zu].addr", i);
    e = get_placement(value, out, err);
    if (e < 0)
        return err_wrap(err, e, "nodes[%zu]", i);
    e = remember(seen->ids, "id", id, i, id, err);
    return e < 0 ? e : remember_addr(seen->addrs, i, out, err);
}

static int node_cmp(const void *a, const void *b)
{
    const struct config_node *x = a, *y = b;

    return strcmp(x->id, y->id); /* unsigned bytes, as the ring sorts */
}

static int get_nodes(json_t *top, struct config *c, struct err *err)
{
    json_t *nodes = json_object_get(top, "nodes");
    struct seen seen;
    int e;

    if (nodes == NULL)
        return err_set(err, -EINVAL, "nodes: missing");
    e = check_type("nodes", nodes, JSON_ARRAY, err);
    if (e < 0)
        return e;
    if (json_array_size(nodes) == 0)
        return err_set(err, -EINVAL, "nodes: [] is empty, a cluster has at least one");
    if (json_array_size(nodes) > LAYOUT_NODES_MAX)
        return err_set(err, -EINVAL, "nodes: %zu are more than the %u that a cluster can have",
                       json_array_size(nodes), LAYOUT_NODES_MAX);
    c->nodes = calloc(json_array_size(nodes), sizeof(*c->nodes));
    if (c->nodes == NULL)
        return -ENOMEM;
    c->n_nodes = (unsigned)json_array_size(nodes);
    seen = (struct seen){json_object(), json_object()};
    for (unsigned i = 0; e == 0 && i < c->n_nodes; i++)
        e = get_node(json_array_get(nodes, i), i, &seen, &c->nodes[i], err);
    if (e == 0)
        qsort(c->nodes, c->n_nodes, sizeof(*c->nodes), node_cmp);
    json_decref(seen.ids);
    json_decref(seen.addrs);
    return e;
}

/* --- tls and auth ----------------------------------------------------------------------------- */

char *config_resolve_path(const char *beside, const char *path)
{
    const char *slash = beside != NULL ? strrchr(beside, '/') : NULL;
    const char *dir = slash != NULL ? beside : "";
    int dir_len = slash != NULL ? (int)(slash + 1 - beside) : 0;
    char *cwd, *out = NULL;

    if (path[0] == '/')
        return strdup(path);
    if (dir[0] == '/')
        return asprintf(&out, "%.*s%s", dir_len, dir, path) < 0 ? NULL : out;
    cwd = getcwd(NULL, 0);
    if (cwd != NULL && asprintf(&out, "%s/%.*s%s", cwd, dir_len, dir, path) < 0)
        out = NULL;
    free(cwd);
    return out;
}

static int get_path(json_t *object, const char *field, const struct config *c, char **out,
                    struct err *err)
{
    const char *path = NULL;
    int e = get_text(object, field, &path, err);

    if (path == NULL)
        return e;
    *out = config_resolve_path(c->path, path);
    return *out != NULL ? 0 : err_set(err, -errno, "%s: %s", field, strerror(errno));
}

const char *config_tls_mode_name(enum tls_mode mode)
{
    static const char *const names[] = {"off", "allow", "prefer", "require"};

    return names[mode];
}

static int get_tls(json_t *tls, struct config *c, struct err *err)
{
    const char *mode = "require";
    char shown[SHOWN_LEN_MAX];
    int e = check_fields("", tls, tls_fields, N_ELEMENTS(tls_fields), err);

    if (e == 0)
        e = get_path(tls, "ca_file", c, &c->tls.ca_file, err);
    if (e == 0)
        e = get_text(tls, "mode", &mode, err);
    if (e < 0)
        return e;
    if (c->tls.ca_file == NULL)
        return err_set(err, -EINVAL, "ca_file: missing");
    for (c->tls.mode = TLS_ALLOW; c->tls.mode <= TLS_REQUIRE; c->tls.mode++)
        if (strcmp(mode, config_tls_mode_name(c->tls.mode)) == 0)
            return 0;
    return err_set(err, -EINVAL, "mode: %s is not \"allow\", \"prefer\" or \"require\"",
                   show(json_object_get(tls, "mode"), shown));
}

static int get_sha256(json_t *object, const char *field, uint8_t out[32], struct err *err)
{
    const char *hex = NULL;
    int e = get_text(object, field, &hex, err);

    if (hex == NULL)
        return e;
    /* The value is not shown: it may be a token, pasted in place of its hash. */
    if (!text_unhex(saved_trim(span_str(hex)), out, 32))
        return err_set(err, -EINVAL, "%s: needs 64 hexadecimal digits", field);
    return 0;
}

static int get_auth(json_t *auth, struct config *c, struct err *err)
{
    json_t *anonymous = json_object_get(auth, "allow_anonymous");
    int e = check_fields("", auth, auth_fields, N_ELEMENTS(auth_fields), err);

    if (e == 0)
        e = get_sha256(auth, "admin_sha256", c->auth.admin_sha256, err);
    if (e == 0)
        e = get_path(auth, "node_token_file", c, &c->auth.node_token_file, err);
    if (e == 0)
        e = get_path(auth, "token_file", c, &c->auth.token_file, err);
    if (e == 0 && anonymous != NULL && !json_is_false(anonymous))
        e = check_type("allow_anonymous", anonymous, JSON_TRUE, err);
    c->auth.enabled = true;
    c->auth.allow_anonymous = json_is_true(anonymous);
    return e;
}

/* Reads an optional object with get(). */
static int get_section(json_t *top, const char *field,
                       int (*get)(json_t *, struct config *, struct err *), struct config *c,
                       struct err *err)
{
    json_t *section = json_object_get(top, field);
    int e;

    if (section == NULL)
        return 0;
    if (!json_is_object(section))
        return check_type(field, section, JSON_OBJECT, err);
    e = get(section, c, err);
    return e < 0 ? err_wrap(err, e, "%s", field) : 0;
}

/* --- the whole file --------------------------------------------------------------------------- */

static int get_cluster_id(json_t *top, struct config *c, struct err *err)
{
    const char *hex = NULL;
    char shown[SHOWN_LEN_MAX];
    int e = get_text(top, "cluster_id", &hex, err);

    if (hex == NULL)
        return e;
    c->cluster_id = strtoull(hex, NULL, 16);
    if (strlen(hex) != 16 || strspn(hex, "0123456789abcdefABCDEF") != 16 || c->cluster_id == 0)
        return err_set(err, -EINVAL, "cluster_id: %s needs 16 hexadecimal digits, not all 0",
                       show(json_object_get(top, "cluster_id"), shown));
    return 0;
}

static int make_layout(struct config *c, struct err *err)
{
    struct member *members = calloc(c->n_nodes, sizeof(*members));
    struct ring_node *nodes = calloc(c->n_nodes, sizeof(*nodes));
    struct ring_spec spec = {nodes, c->n_nodes, c->virtual_nodes, c->hash, c->replication_factor};
    struct layout_draft d = {.fields = {.n_nodes = c->n_nodes, .nodes = members}, .ring = &spec};
    int e = members != NULL && nodes != NULL ? 0 : -ENOMEM;

    for (unsigned i = 0; e == 0 && i < c->n_nodes; i++) {
        members[i] = (struct member){.id = c->nodes[i].id, .addr = c->nodes[i].addr};
        nodes[i] = (struct ring_node){c->nodes[i].id, c->nodes[i].zone, c->nodes[i].weight};
    }
    if (e == 0)
        e = layout_build(&d, &c->layout, err);
    if (e == 0)
        c->ring = c->layout->ring;
    free(members);
    free(nodes);
    if (e == -ENOMEM)
        return err_set(err, e,
                       "virtual_nodes: no memory for a ring of %u nodes with %u points each",
                       c->n_nodes, c->virtual_nodes);
    return e;
}

static int get_top(json_t *top, struct config *c, struct err *err)
{
    uint64_t replication_factor = 0, virtual_nodes = VIRTUAL_NODES_DEFAULT, size_max = 0;
    bool mix = false, is_literal = false;
    int e;

    e = check_fields("", top, top_fields, N_ELEMENTS(top_fields), err);
    if (e == 0)
        e = get_nodes(top, c, err);
    if (e == 0)
        e = get_integer(top, "replication_factor", 1, UINT32_MAX, &replication_factor, err);
    if (e == 0 && replication_factor == 0)
        e = err_set(err, -EINVAL, "replication_factor: missing");
    if (e == 0)
        e = get_integer(top, "virtual_nodes", 1, VIRTUAL_NODES_MAX, &virtual_nodes, err);
    if (e == 0)
        e = get_choice(top, "hash", "fnv1a", "fnv1a-mix", &mix, err);
    if (e == 0)
        e = get_choice(top, "query_plus", "space", "literal", &is_literal, err);
    c->query_plus = is_literal ? PLUS_LITERAL : PLUS_SPACE;
    if (e == 0)
        e = get_integer(top, "max_value_size", 1, VALUE_SIZE_LIMIT, &size_max, err);
    if (e == 0)
        e = get_cluster_id(top, c, err);
    if (e == 0)
        e = get_section(top, "tls", get_tls, c, err);
    if (e == 0)
        e = get_section(top, "auth", get_auth, c, err);
    if (e < 0)
        return e;
    c->max_value_size = size_max != 0 ? size_max : VALUE_SIZE_LIMIT;
    c->flat_size_max = size_max != 0 ? size_max : FLAT_SIZE_DEFAULT_MAX;
    c->replication_factor = (unsigned)replication_factor;
    c->virtual_nodes = (unsigned)virtual_nodes;
    c->hash = mix ? RING_FNV1A_MIX : RING_FNV1A;
    return make_layout(c, err);
}

static int parse(struct span text, struct config *c, struct err *err)
{
    json_t *top;
    int e = buf_set(&c->text, saved_without_bom(text));

    if (e == 0)
        e = saved_json(text, &top, err);
    if (e < 0)
        return e;
    e = check_type("the whole file", top, JSON_OBJECT, err);
    if (e == 0)
        e = get_top(top, c, err);
    json_decref(top);
    return e;
}

int config_parse(const char *path, struct span text, struct config **out, struct err *err)
{
    struct err why = {0};
    struct config *c;
    int e = -ENOMEM;

    c = calloc(1, sizeof(*c));
    if (c == NULL)
        goto out;
    c->path = strdup(path);
    if (c->path == NULL)
        goto out;
    e = parse(text, c, &why);
    if (e < 0)
        goto out;
    *out = c; /* the caller owns it now */
    c = NULL;
out:
    config_free(c);
    if (e < 0)
        err_set(err, e, "%s: %s", path, why.msg[0] != '\0' ? why.msg : strerror(-e));
    return e;
}

static int read_file(const char *path, struct buf *out)
{
    int fd, err = 0;

    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    while (err == 0) {
        uint8_t *room = buf_reserve(out, 65536);
        ssize_t n;

        if (room == NULL) {
            err = out->err;
            break;
        }
        n = read(fd, room, 65536);
        if (n == 0)
            break;
        if (n > 0)
            out->len += (size_t)n;
        else if (errno != EINTR)
            err = -errno;
        if (out->len > FILE_LEN_MAX)
            err = -EFBIG;
    }
    close(fd);
    return err;
}

int config_load(const char *path, struct config **out, struct err *err)
{
    char *absolute = config_resolve_path(NULL, path);
    struct buf text = {0};
    int e;

    e = absolute != NULL ? read_file(path, &text) : -errno;
    if (e < 0)
        err_set(err, e, "%s: %s", path, strerror(-e));
    else
        e = config_parse(path, buf_span(&text), out, err);
    if (e == 0)
        (*out)->absolute_path = absolute;
    else
        free(absolute);
    buf_fini(&text);
    return e;
}

struct redirect {
    struct member at;
    char *host; /* owns at.host */
};

static size_t n_redirects(const struct config *c)
{
    return c->redirects.len / sizeof(struct redirect);
}

static const struct redirect *redirect_at(const struct config *c, size_t i)
{
    return (const struct redirect *)(const void *)c->redirects.data + i;
}

int config_redirect(struct config *c, const char *id, const char *addr, struct err *err)
{
    struct redirect r = {.at = {.id = id, .addr = addr}};
    int ret = config_split_addr(addr, &r.host, &r.at.port, err);

    if (ret < 0)
        return ret;
    r.at.host = r.host;
    r.at.addr_hash = address_hash(r.host, r.at.port);
    buf_add(&c->redirects, &r, sizeof(r));
    if (c->redirects.err < 0)
        free(r.host);
    return c->redirects.err;
}

void config_free(struct config *c)
{
    if (c == NULL)
        return;
    for (unsigned i = 0; i < c->n_nodes; i++) {
        free(c->nodes[i].id);
        free(c->nodes[i].addr);
        free(c->nodes[i].host);
        free(c->nodes[i].zone);
    }
    for (size_t i = 0; i < n_redirects(c); i++)
        free(redirect_at(c, i)->host);
    buf_fini(&c->redirects);
    free(c->nodes);
    layout_free(c->layout);
    free(c->tls.ca_file);
    free(c->auth.node_token_file);
    free(c->auth.token_file);
    free(c->absolute_path);
    buf_fini(&c->text);
    free(c->path);
    free(c);
}

int config_find(const struct config *c, const char *id)
{
    unsigned low = 0, high = c->n_nodes;

    while (low < high) {
        unsigned mid = low + (high - low) / 2;
        int order = strcmp(c->nodes[mid].id, id);

        if (order == 0)
            return (int)mid;
        if (order < 0)
            low = mid + 1;
        else
            high = mid;
    }
    return -ENOENT;
}

const struct member *config_locate(const struct config *c, const struct layout *l, unsigned node)
{
    const struct member *m = &l->nodes[node];
    int own = l == c->layout || m->addr_assigned || c->cluster_id != 0 ? -1 : config_find(c, m->id);

    for (size_t i = 0; i < n_redirects(c); i++)
        if (strcmp(redirect_at(c, i)->at.id, m->id) == 0)
            return &redirect_at(c, i)->at;
    return own >= 0 ? &c->layout->nodes[own] : m;
}

int config_check_client(const struct config *c, struct err *err)
{
    if (c->replication_factor <= c->n_nodes)
        return 0;
    return err_set(err, -EINVAL, "%s: replication_factor: %u is above the number of nodes, %u",
                   c->path, c->replication_factor, c->n_nodes);
}
