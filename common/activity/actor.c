/* actor.c - the header Kvfs-Client, and the names of clients. */
#include "common/activity/actor.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/base/text.h"
#include "common/proto/keypath.h"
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

uint64_t label_write(enum client_kind kind, const char *mountpoint, char out[LABEL_LINE_SIZE])
{
    char host[LABEL_NAME_MAX + 1] = "";
    struct buf rest = {0};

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
    return hash_xxh3(span_str(out)) | 1U;
}

/* Copies percent-encoded text to a string of this size, and cuts it. A malformed one is empty. */
static void decode_name(struct span text, char *out, size_t size)
{
    struct buf name = {0};

    (void)url_decode(&name, text, SIZE_MAX);
    (void)snprintf(out, size, "%.*s", (int)name.len, name.len > 0 ? (const char *)name.data : "");
    buf_fini(&name);
}

static uint32_t number_or_zero(struct span text)
{
    uint64_t n;

    return text_number(text, UINT32_MAX, &n) ? (uint32_t)n : 0;
}

void label_parse(struct span value, struct label *out)
{
    *out = (struct label){0};
    while (value.len > 0) {
        struct span text = text_until(&value, ' '), name = text_until(&text, '=');

        if (text_is(name, "version"))
            decode_name(text, out->version, sizeof(out->version));
        else if (text_is(name, "host"))
            decode_name(text, out->host, sizeof(out->host));
        else if (text_is(name, "mountpoint"))
            decode_name(text, out->mountpoint, sizeof(out->mountpoint));
        else if (text_is(name, "uid"))
            out->uid = number_or_zero(text);
        else if (text_is(name, "pid"))
            out->pid = number_or_zero(text);
        for (enum client_kind k = CLIENT_MOUNT; k <= CLIENT_NODE && text_is(name, "kind"); k++)
            if (text_is(text, kind_names[k]))
                out->kind = k;
    }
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
    static const struct peer nobody;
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
    else if (a->kind == CLIENT_EXPIRY && l->mountpoint[0] != '\0')
        (void)snprintf(t.text, sizeof(t.text), "(expiry of %s)", l->mountpoint);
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

/* --- in the trash ----------------------------------------------------------------------------- */

static_assert(LABEL_NAME_MAX <= UINT8_MAX, "the length of each string is one byte");

static void add_string(struct buf *out, const char *text)
{
    buf_u8(out, (uint8_t)strlen(text));
    buf_add_str(out, text);
}

static void take_string(struct cursor *c, char *out, size_t size)
{
    struct span text = cursor_bytes(c, cursor_u8(c));

    if (text.len >= size)
        c->err = -EBADMSG;
    else if (text.len > 0)
        memcpy(out, text.data, text.len);
}

void actor_encode(struct buf *out, const struct actor *a)
{
    const struct label *l = &a->peer->label;

    buf_u8(out, (uint8_t)a->kind);
    add_string(out, a->peer->addr);
    add_string(out, a->token);
    if (l->version[0] == '\0' && l->host[0] == '\0' && l->mountpoint[0] == '\0' && l->pid == 0)
        return;
    add_string(out, l->version);
    add_string(out, l->host);
    add_string(out, l->mountpoint);
    buf_u32(out, l->uid);
    buf_u32(out, l->pid);
}

bool actor_decode(struct span bytes, struct peer *peer, struct actor *out)
{
    struct cursor c = cursor_of(bytes);
    struct label *l = &peer->label;
    bool is_sound;

    *peer = (struct peer){0};
    *out = (struct actor){.peer = peer, .kind = (enum client_kind)cursor_u8(&c)};
    take_string(&c, peer->addr, sizeof(peer->addr));
    take_string(&c, out->token, sizeof(out->token));
    if (c.err == 0 && cursor_left(&c) > 0) {
        take_string(&c, l->version, sizeof(l->version));
        take_string(&c, l->host, sizeof(l->host));
        take_string(&c, l->mountpoint, sizeof(l->mountpoint));
        l->uid = cursor_u32(&c);
        l->pid = cursor_u32(&c);
    }
    is_sound = c.err == 0 && cursor_left(&c) == 0 && out->kind < N_CLIENT_KINDS;
    if (!is_sound) {
        *peer = (struct peer){0};
        *out = (struct actor){.peer = peer};
    }
    peer_finish(peer);
    return is_sound;
}

/* Such a client has no label that counts. It is laid out as by actor_encode(), without memory. */
struct authorship actor_relay(const struct actor *a)
{
    const char *const strings[] = {a->peer->addr, a->token};
    struct authorship by = {.who.client = actor_id(a) | 1U, .relayed_len = 1};

    static_assert(3 + ACTOR_ADDR_MAX + TOKEN_NAME_MAX <= RELAYED_LEN_MAX);
    by.relayed[0] = (uint8_t)(a->kind == CLIENT_S3 ? CLIENT_S3 : CLIENT_HTTP);
    for (size_t i = 0; i < 2; i++) {
        size_t len = strlen(strings[i]);

        by.relayed[by.relayed_len] = (uint8_t)len;
        memcpy(by.relayed + by.relayed_len + 1, strings[i], len);
        by.relayed_len += 1 + len;
    }
    return by;
}

struct authorship actor_of_expiry_rule(struct span prefix)
{
    const size_t frame_len = 14; /* the kind, the lengths of five strings, a uid and a pid */
    struct authorship by = {.who.client = hash_xxh3(prefix) | 1U};
    struct buf encoded = {0};
    struct peer peer = {0};

    memcpy(peer.label.mountpoint, prefix.data, min_u64(prefix.len, RELAYED_LEN_MAX - frame_len));
    actor_encode(&encoded, &(struct actor){.peer = &peer, .kind = CLIENT_EXPIRY});
    if (encoded.err == 0) {
        assert(encoded.len <= RELAYED_LEN_MAX);
        by.relayed_len = (uint8_t)encoded.len;
        memcpy(by.relayed, encoded.data, encoded.len);
    }
    buf_fini(&encoded);
    return by;
}
