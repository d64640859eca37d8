/* watch.c - pages of a list, and the stream of a watch, which has one JSON object on each line. */
#include "csi/kube/watch.h"

#include <errno.h>

#include "common/base/text.h"

#define PAGE_OBJECTS 100U
#define WATCH_S 300U
#define WATCH_GRACE_S 30U
#define LINE_MIB_MAX 16U
#define STATUS_GONE 410

static const struct kube_name everywhere = {"", ""};

void kube_watch_fini(struct kube_watch *w)
{
    buf_fini(&w->version);
    buf_fini(&w->line);
}

static int note_version(struct kube_watch *w, const json_t *object, struct err *why)
{
    struct span version = span_str(kube_text(object, "metadata.resourceVersion"));

    if (version.len == 0)
        return err_set(why, -EPROTO, "the response has no resourceVersion");
    return buf_set(&w->version, version);
}

/* Visits the page that *next names, and replaces that by the name of the following one. */
static int list_page(struct kube *k, struct kube_watch *w, struct buf *next, struct err *why)
{
    struct kube_request request = {.method = "GET"};
    struct buf target = {0};
    json_t *page = NULL, *items;
    int err;

    kube_add_path(&target, w->kind, everywhere);
    buf_addf(&target, "?limit=%u%s", PAGE_OBJECTS, next->len > 0 ? "&continue=" : "");
    text_uri_encode(&target, buf_span(next), SLASHES_ENCODED);
    request.target = buf_span(&target);
    err = target.err < 0 ? target.err : kube_request(k, &request, &page, why);
    if (err == 0)
        err = note_version(w, page, why);
    items = kube_member(page, "items");
    for (size_t i = 0; err == 0 && i < json_array_size(items); i++)
        err = w->visit(w->arg, json_array_get(items, i));
    if (err == 0)
        err = buf_set(next, span_str(kube_text(page, "metadata.continue")));
    json_decref(page);
    buf_fini(&target);
    return err;
}

int kube_list(struct kube *k, struct kube_watch *w, struct err *why)
{
    struct buf next = {0};
    int err;

    do {
        err = list_page(k, w, &next, why);
    } while (err == 0 && next.len > 0);
    buf_fini(&next);
    return err;
}

static int take_change(struct kube_watch *w, const json_t *change, struct err *why)
{
    const json_t *object = kube_member(change, "object");
    int err = 0;

    if (kube_is(change, "type", "ERROR")) {
        err = json_number_value(kube_member(object, "code")) == STATUS_GONE ? -ESTALE : -EREMOTEIO;
        return err_set(why, err, "the watch failed: %s", kube_text(object, "message"));
    }
    if (kube_is(change, "type", "ADDED") || kube_is(change, "type", "MODIFIED"))
        err = w->visit(w->arg, object);
    return err < 0 ? err : note_version(w, object, why);
}

static int take_line(struct kube_watch *w, struct err *why)
{
    json_t *change = NULL;
    int err = kube_parse(w->line.data, w->line.len, &change, why);

    if (err == 0)
        err = take_change(w, change, why);
    json_decref(change);
    buf_clear(&w->line);
    return err;
}

int kube_watch_feed(void *watch, struct span piece, struct err *why)
{
    struct kube_watch *w = watch;
    int err = 0;

    while (err == 0 && piece.len > 0) {
        size_t n_left = piece.len;
        struct span part = text_until(&piece, '\n');

        if (w->line.len + part.len > LINE_MIB_MAX << 20)
            return err_set(why, -EMSGSIZE, "an object exceeds %u MiB", LINE_MIB_MAX);
        buf_add_span(&w->line, part);
        err = w->line.err;
        if (err == 0 && part.len < n_left)
            err = take_line(w, why);
    }
    return err;
}

int kube_watch(struct kube *k, struct kube_watch *w, struct err *why)
{
    struct kube_request request = {
        .method = "GET", .timeout_s = WATCH_S + WATCH_GRACE_S, .stream = kube_watch_feed, .arg = w};
    struct buf target = {0};
    int err;

    kube_add_path(&target, w->kind, everywhere);
    buf_addf(&target,
             "?watch=true&allowWatchBookmarks=true&timeoutSeconds=%u&resourceVersion=", WATCH_S);
    text_uri_encode(&target, buf_span(&w->version), SLASHES_ENCODED);
    request.target = buf_span(&target);
    err = target.err < 0 ? target.err : kube_request(k, &request, NULL, why);
    buf_fini(&w->line);
    buf_fini(&target);
    return err;
}
