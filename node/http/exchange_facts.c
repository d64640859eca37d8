/* exchange_facts.c - accessors for handlers: the facts about a request and its exchange. */
#include "node/http/exchange.h"

#include <strings.h>

const char *exchange_method(const struct exchange *x)
{
    return x->method;
}

struct span exchange_path(const struct exchange *x)
{
    return span_of(x->target, x->path_len);
}

struct span exchange_query(const struct exchange *x)
{
    if (x->path_len == x->target_len)
        return span_of(NULL, 0);
    return span_of(x->target + x->path_len + 1, x->target_len - x->path_len - 1);
}

const char *exchange_header(const struct exchange *x, const char *name)
{
    return MHD_lookup_connection_value(x->connection, MHD_HEADER_KIND, name);
}

struct count {
    const char *name;
    unsigned n;
};

static enum MHD_Result count_header(void *cls, enum MHD_ValueKind kind, const char *name,
                                    const char *value)
{
    struct count *c = cls;

    (void)kind;
    (void)value;
    c->n += strcasecmp(name, c->name) == 0;
    return MHD_YES;
}

unsigned exchange_header_count(const struct exchange *x, const char *name)
{
    struct count c = {.name = name};

    MHD_get_connection_values(x->connection, MHD_HEADER_KIND, count_header, &c);
    return c.n;
}

struct list_header {
    const char *name;
    struct buf *out;
};

static enum MHD_Result join_header(void *cls, enum MHD_ValueKind kind, const char *name,
                                   const char *value)
{
    struct list_header *l = cls;

    (void)kind;
    if (value == NULL || strcasecmp(name, l->name) != 0)
        return MHD_YES;
    if (l->out->len > 0)
        buf_add_str(l->out, ", ");
    buf_add_str(l->out, value);
    return MHD_YES;
}

void exchange_header_list(const struct exchange *x, const char *name, struct buf *out)
{
    struct list_header l = {name, out};

    MHD_get_connection_values(x->connection, MHD_HEADER_KIND, join_header, &l);
}

uint64_t exchange_body_length(const struct exchange *x)
{
    return x->body_length;
}

bool exchange_has_length(const struct exchange *x)
{
    return x->has_length;
}

uint64_t exchange_started_us(const struct exchange *x)
{
    return x->started_us;
}

unsigned exchange_connections(const struct exchange *x)
{
    return conns_count(x->server->conns);
}

void exchange_keep_connection(struct exchange *x)
{
    conn_keep(x->conn);
    if (x->kept)
        return;
    x->kept = true;
    pthread_mutex_lock(&x->server->lock);
    x->server->n_kept++;
    pthread_mutex_unlock(&x->server->lock);
}

void exchange_set_user(struct exchange *x, void *user)
{
    x->user = user;
}

void *exchange_user(const struct exchange *x)
{
    return x->user;
}

unsigned exchange_status(const struct exchange *x)
{
    return x->status;
}

uint64_t exchange_bytes_in(const struct exchange *x)
{
    return x->bytes_in;
}

uint64_t exchange_bytes_out(const struct exchange *x)
{
    return x->bytes_out;
}
