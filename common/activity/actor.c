/* actor.c - the header Kvfs-Client, and the names of clients. */
#include "common/activity/actor.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/text.h"
#include "common/proto/version.h"

static const char *const kind_names[N_CLIENT_KINDS] = {
    [CLIENT_UNNAMED] = "unnamed", [CLIENT_MOUNT] = "mount", [CLIENT_KVCTL] = "kvctl",
    [CLIENT_NODE] = "node",       [CLIENT_HTTP] = "http",   [CLIENT_S3] = "s3",
    [CLIENT_EXPIRY] = "expiry",
};

/* --- labels ----------------------------------------------------------------------------------- */

static void add_field(struct buf *line, const char *name, const char *value)
{
    buf_addf(line, " %s=", name);
    text_uri_encode(line, span_of(value, strnlen(value, LABEL_NAME_MAX)), SLASHES_KEPT);
}

int64_t label_write(enum client_kind kind, const char *mountpoint, char out[LABEL_LINE_SIZE])
{
    char host[LABEL_NAME_MAX + 1] = "";
    struct buf rest = {0};
    struct label parsed;

    assert(kind == CLIENT_MOUNT || kind == CLIENT_KVCTL || kind == CLIENT_NODE);
    (void)gethostname(host, sizeof(host) - 1);
    add_field(&rest, "host", host);
    if (mountpoint != NULL)
        add_field(&rest, "mountpoint", mountpoint);
    if (kind == CLIENT_KVCTL)
        buf_addf(&rest, " uid=%u pid=%d", (unsigned)getuid(), (int)getpid());
    buf_u8(&rest, 0);
    (void)snprintf(out, LABEL_LINE_SIZE, LABEL_HEADER ": kind=%s version=" KVFS_VERSION "%s",
                   kind_names[kind], rest.err == 0 ? (const char *)rest.data : "");
    buf_fini(&rest);
    label_parse(span_str(out + strlen(LABEL_HEADER ": ")), &parsed);
    return parsed.signature;
}

bool actor_decode_name(struct span text, char *out, size_t size)
{
    size_t len = 0;

    for (size_t i = 0; i < text.len && len + 1 < size; i++) {
        uint8_t byte = text.data[i];

        if (byte == '%' &&
            (text.len - i < 3 || !text_unhex(span_of(text.data + i + 1, 2), &byte, 1)))
            byte = 0;
        if (byte == 0) {
            out[0] = '\0';
            return false;
        }
        i += text.data[i] == '%' ? 2 : 0;
        out[len++] = (char)byte;
    }
    out[len] = '\0';
    return true;
}

static uint32_t number_or_zero(struct span text)
{
    uint64_t n;

    return text_number(text, UINT32_MAX, &n) ? (uint32_t)n : 0;
}

void label_parse(struct span value, struct label *out)
{
    *out = (struct label){.signature = (int64_t)(hash_xxh3(value) >> 2 | UINT64_C(1) << 61)};
    while (value.len > 0) {
        struct span text = text_until(&value, ' '), name = text_until(&text, '=');

        if (text_is(name, "version"))
            (void)actor_decode_name(text, out->version, sizeof(out->version));
        else if (text_is(name, "host"))
            (void)actor_decode_name(text, out->host, sizeof(out->host));
        else if (text_is(name, "mountpoint"))
            (void)actor_decode_name(text, out->mountpoint, sizeof(out->mountpoint));
        else if (text_is(name, "uid"))
            out->process.uid = number_or_zero(text);
        else if (text_is(name, "pid"))
            out->process.pid = number_or_zero(text);
        for (enum client_kind k = CLIENT_MOUNT; k <= CLIENT_NODE && text_is(name, "kind"); k++)
            if (text_is(text, kind_names[k]))
                out->kind = k;
    }
    if (out->kind == CLIENT_NODE)
        out->signature = SIGNATURE_OF_NODES;
}

/* --- actors ----------------------------------------------------------------------------------- */

static uint64_t mix(uint64_t hash, const char *text)
{
    return hash_fmix64(hash) ^ hash_xxh3(span_str(text));
}

void peer_finish(struct peer *p)
{
    const struct label *l = &p->label;

    p->hash = mix(mix(mix(mix(0, p->addr), l->version), l->host), l->mountpoint);
}

const struct actor *actor_self(void)
{
    static const struct peer nobody = {.label.signature = SIGNATURE_OF_NODES};
    static const struct actor self = {.peer = &nobody, .kind = CLIENT_NODE};

    return &self;
}

uint64_t actor_id(const struct actor *a)
{
    return a->kind == CLIENT_NODE ? CLIENT_NODE : mix(a->peer->hash + a->kind, a->token);
}

struct actor_text actor_name(const struct actor *a)
{
    const struct label *l = &a->peer->label;
    const char *host = l->host[0] != '\0' ? l->host : a->peer->addr;
    struct actor_text t;

    if (a->kind == CLIENT_MOUNT)
        (void)snprintf(t.text, sizeof(t.text), "%s:%s", host, l->mountpoint);
    else if (a->kind == CLIENT_KVCTL)
        (void)snprintf(t.text, sizeof(t.text), "%s (kvctl)", host);
    else if (a->kind == CLIENT_NODE || a->kind == CLIENT_EXPIRY)
        (void)snprintf(t.text, sizeof(t.text), a->kind == CLIENT_NODE ? "(nodes)" : "(expiry)");
    else
        (void)snprintf(t.text, sizeof(t.text), "%s%s", a->peer->addr,
                       a->kind == CLIENT_S3     ? " (S3)"
                       : a->kind == CLIENT_HTTP ? " (HTTP)"
                                                : "");
    return t;
}

void actor_json(struct json *j, const struct actor *a)
{
    field_text_if(j, "client", actor_name(a).text[0] != '\0', actor_name(a).text);
    field_text(j, "kind", kind_names[a->kind]);
    field_text_if(j, "address", a->peer->addr[0] != '\0', a->peer->addr);
    field_text_if(j, "token", a->token[0] != '\0', a->token);
    field_text_if(j, "version", a->peer->label.version[0] != '\0', a->peer->label.version);
}
