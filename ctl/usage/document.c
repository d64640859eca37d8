/* document.c - fetches and reads the documents about usage. */
#include "ctl/usage/document.h"

#include <errno.h>
#include <jansson.h>

#include "common/base/base64.h"
#include "common/client/round/health.h"
#include "ctl/base/connection.h"

#define TIMEOUT_MS 3600000U /* a count takes as long as there are keys */

static int fetch(struct ctl *ctl, const char *target, struct buf *body, json_t **out,
                 struct err *err)
{
    const struct http_request request = {"GET", target, .timeout_ms = TIMEOUT_MS};
    const struct layout *l = ctl_layout(ctl);
    int rc = -EHOSTDOWN;

    for (unsigned i = 0; i < l->n_nodes && rc == -EHOSTDOWN; i++)
        if (layout_is_member(l, i) && ctl_can_ask(ctl, l, i))
            rc = ctl_request_node(ctl, ctl_address(ctl, l, i), &request, body, err);
    *out = rc == 0 ? json_loadb((const char *)body->data, body->len, 0, NULL) : NULL;
    return rc == 0 && *out == NULL ? err_set(err, -EPROTO, "the node sent no JSON") : rc;
}

int document_fetch(struct ctl *ctl, const char *target, json_t **out, struct err *err)
{
    struct buf body = {0};
    int rc = fetch(ctl, target, &body, out, err);

    buf_fini(&body);
    return rc;
}

int document_show(struct ctl *ctl, const char *target, struct document_view view, struct err *err)
{
    struct buf body = {0};
    json_t *document = NULL;
    int rc = ctl_connect(ctl, err);

    if (rc == 0)
        rc = fetch(ctl, target, &body, &document, err);
    if (rc == 0 && view.warn != NULL)
        view.warn(document);
    if (rc == 0 && ctl->json)
        fwrite(body.data, 1, body.len, stdout);
    else if (rc == 0)
        rc = view.print(document);
    json_decref(document);
    buf_fini(&body);
    return rc;
}

int64_t document_number(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

void document_prefix(const json_t *object, struct buf *out)
{
    const char *plain = json_string_value(json_object_get(object, "prefix"));
    const char *coded = json_string_value(json_object_get(object, "prefix_base64"));

    if (coded != NULL)
        (void)base64_decode(out, span_str(coded));
    else if (plain != NULL)
        buf_add_span(out, span_str(plain));
}

void document_prefix_cell(struct table *t, const json_t *object)
{
    struct buf bytes = {0};

    document_prefix(object, &bytes);
    if (bytes.len > 0)
        table_cell(t, "%.*s", (int)bytes.len, (const char *)bytes.data);
    else
        table_cell(t, "(all keys)");
    buf_fini(&bytes);
}
