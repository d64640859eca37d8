/* requests.c - signs and sends the requests of a tree's client. */
#include "tests/whole/trees/requests.h"

#include <gnutls/crypto.h>
#include <stdio.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/text.h"
#include "tests/whole/machines/nodes.h"

#define EXPIRES "2000000000" /* later than any wrong clock */
#define SHA1_LEN 20U

static struct key access_key, secret;

enum interface draw_interface(void)
{
    return chance(450) ? VIA_S3 : VIA_HTTP;
}

static struct span text_after(struct span text, const char *mark)
{
    const uint8_t *at = text.len > 0 ? memmem(text.data, text.len, mark, strlen(mark)) : NULL;

    return at != NULL ? text_from(text, (size_t)(at - text.data) + strlen(mark)) : (struct span){0};
}

struct span take_element(struct span *xml, const char *name)
{
    struct key end = key_of("</%s>", name);
    struct span text = text_after(*xml, key_of("<%s>", name).text);

    *xml = text_after(text, end.text);
    return xml->data != NULL ? span_of(text.data, text.len - xml->len - strlen(end.text)) : *xml;
}

static struct key variable_of(struct span output, const char *name)
{
    struct span rest = text_after(output, name), value = text_until(&rest, '\n');

    return key_of("%.*s", (int)value.len, (const char *)value.data);
}

void requests_set_up(void)
{
    struct span said;

    if (!world.has_tokens || secret.text[0] != '\0')
        return;
    if (kvctl(&said, "token create s3 --s3") != 0)
        vt_fail("cannot create S3 credentials");
    access_key = variable_of(said, "AWS_ACCESS_KEY_ID=");
    secret = variable_of(said, "AWS_SECRET_ACCESS_KEY=");
}

/* A presigned URL of version 2 does not cover the parameters of a listing. */
void requests_sign(struct http_call call, struct buf *query)
{
    struct buf text = {0};
    uint8_t mac[SHA1_LEN];

    buf_addf(&text, "%s\n\n\n" EXPIRES "\n", call.method);
    for (struct span rest = span_str(call.headers != NULL ? call.headers : ""); rest.len > 0;) {
        struct span name = text_until(&rest, ' '), value = text_until(&rest, '\n');

        if (span_has_prefix(name, span_str("x-amz-")))
            buf_addf(&text, "%.*s%.*s\n", (int)name.len, (const char *)name.data, (int)value.len,
                     (const char *)value.data);
    }
    buf_addf(&text, "/%s%s", call.key, strstr(call.query, "prefix=") == NULL ? call.query : "");
    (void)gnutls_hmac_fast(GNUTLS_MAC_SHA1, secret.text, strlen(secret.text), text.data, text.len,
                           mac);
    buf_clear(&text);
    base64_encode(&text, span_of(mac, sizeof(mac)));
    buf_addf(query,
             "%cAWSAccessKeyId=%s&Expires=" EXPIRES "&Signature=", query->len > 0 ? '&' : '?',
             access_key.text);
    text_uri_encode(query, buf_span(&text), SLASHES_ENCODED);
    buf_fini(&text);
}

/* Tells the refusals that protect a special file from the other statuses that have no errno. */
static int errno_of_conflict(const struct net_response *r)
{
    struct span body = buf_span(&r->body);

    if (text_after(body, "the key would hide a symlink").len > 0)
        return -ENOTDIR;
    return text_after(body, "nothing was stored: the key is a ").len > 0 ? -ENXIO : -EPROTO;
}

int send_request(struct tree *t, enum interface via, struct http_call call)
{
    struct buf query = {0};
    int err;

    call.query = call.query != NULL ? call.query : "";
    buf_add_str(&query, call.query);
    if (via == VIA_S3 && world.has_tokens)
        requests_sign(call, &query);
    buf_u8(&query, 0);
    call.query = (const char *)query.data;
    begin_call(t, "%s %s", call.method, call.key);
    if (call.method[0] == 'P')
        trace(TRACE_CALLS, "[%d] %s has %zu bytes", task_of(t)->pid, t->actor->program->call,
              call.body.len);
    net_response_fini(&t->response);
    err = (via == VIA_S3 ? do_s3 : do_http)(t->actor->program, call, &t->response);
    buf_fini(&query);
    if (err == -EPROTO)
        err = errno_of_conflict(&t->response);
    return t->state == TREE_DAMAGED ? EXCUSED : err;
}

struct key header_of(const struct tree *t, const char *name)
{
    struct key value = {""};

    (void)net_response_header(&t->response, name, value.text, sizeof(value.text));
    return value;
}
