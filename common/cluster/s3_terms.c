/* s3_terms.c - lists of prefixes, and the encoding of the terms (docs/internals/formats.md). */
#include "common/cluster/s3_terms.h"

#include <errno.h>
#include <string.h>

#include "common/base/text.h"

#define FLAG_APPENDS 1U

static struct span bytes_of(const struct prefix_list *l)
{
    return span_of(l->bytes, l->len);
}

int prefix_list_add(struct prefix_list *l, struct span prefix)
{
    struct buf item = {};
    int err;

    if (prefix.len == 0 || scope_init(&(struct scope){}, ROLE_READ_ONLY, prefix) < 0)
        return -EINVAL;
    buf_bytes16(&item, prefix);
    err = item.err == 0 && l->len + item.len > sizeof(l->bytes) ? -E2BIG : item.err;
    if (err == 0) {
        memcpy(l->bytes + l->len, item.data, item.len);
        l->len += item.len;
    }
    buf_fini(&item);
    return err;
}

struct span prefix_list_next(const struct prefix_list *l, size_t *at)
{
    struct cursor c = cursor_of(text_from(bytes_of(l), *at));
    struct span prefix = cursor_left(&c) > 0 ? cursor_bytes16(&c) : (struct span){};

    *at = l->len - cursor_left(&c);
    return prefix;
}

struct span prefix_list_find(const struct prefix_list *l, struct span key)
{
    struct span prefix;

    for (size_t at = 0; (prefix = prefix_list_next(l, &at)).len > 0;)
        if (span_has_prefix(key, prefix))
            break;
    return prefix;
}

static int decode_list(struct span bytes, struct prefix_list *out)
{
    int err = 0;

    for (struct cursor c = cursor_of(bytes); err == 0 && cursor_left(&c) > 0;)
        err = prefix_list_add(out, cursor_bytes16(&c));
    return err;
}

bool s3_secret_is_valid(struct span secret)
{
    for (size_t i = 0; i < secret.len; i++)
        if (secret.data[i] < ' ' || secret.data[i] > '~')
            return false;
    return secret.len >= SECRET_KEY_LEN_MIN && secret.len < SECRET_KEY_SIZE;
}

bool s3_terms_are_plain(const struct s3_terms *t)
{
    uint8_t bytes[SECRET_KEY_LEN / 2];

    return !t->appends && t->more_prefixes.len == 0 &&
           text_unhex(span_str(t->secret), bytes, sizeof(bytes));
}

void s3_terms_encode(struct buf *out, const struct s3_terms *t)
{
    buf_bytes16(out, span_str(t->secret));
    buf_u8(out, t->appends ? FLAG_APPENDS : 0);
    buf_bytes16(out, bytes_of(&t->more_prefixes));
    buf_bytes16(out, bytes_of(&t->exceptions));
}

int s3_terms_decode(struct cursor *c, const struct scope *scope, struct s3_terms *out)
{
    struct span secret = cursor_bytes16(c);
    unsigned flags = cursor_u8(c);
    struct span more = cursor_bytes16(c), exceptions = cursor_bytes16(c);

    *out = (struct s3_terms){.appends = flags == FLAG_APPENDS};
    if (c->err < 0 || !s3_secret_is_valid(secret) || flags > FLAG_APPENDS ||
        (out->appends ? scope->role != ROLE_READ_ONLY : exceptions.len > 0) ||
        (more.len > 0 && scope->prefix_len == 0) || decode_list(more, &out->more_prefixes) < 0 ||
        decode_list(exceptions, &out->exceptions) < 0)
        return -EBADMSG;
    memcpy(out->secret, secret.data, secret.len);
    return 0;
}

struct span s3_bucket_of(struct span key)
{
    const uint8_t *slash = key.len > 0 ? memchr(key.data, '/', key.len) : nullptr;

    return span_of(key.data, slash != nullptr ? (size_t)(slash - key.data) + 1 : 0);
}

struct scope s3_terms_scope(const struct s3_terms *t, const struct scope *first, struct span key)
{
    struct span bucket = s3_bucket_of(key), prefix;
    struct scope scope = *first;

    for (size_t at = 0; (prefix = prefix_list_next(&t->more_prefixes, &at)).len > 0;) {
        if (bucket.len > 0 && span_has_prefix(prefix, bucket)) {
            scope.prefix_len = (uint8_t)prefix.len;
            memcpy(scope.prefix, prefix.data, prefix.len);
        }
    }
    return scope;
}
