/* resource.c - the paths of objects, and changes that are conditional on their version. */
#include "csi/kube/resource.h"

#include <errno.h>
#include <string.h>

#include "common/base/text.h"

struct kube_name kube_name_of(const json_t *object)
{
    return (struct kube_name){kube_text(object, "metadata.namespace"),
                              kube_text(object, "metadata.name")};
}

void kube_add_path(struct buf *out, enum kube_kind kind, struct kube_name name)
{
    static const char *const collections[] = {
        [KUBE_CLAIM] = "/persistentvolumeclaims",
        [KUBE_CLAIM_STATUS] = "/persistentvolumeclaims",
        [KUBE_VOLUME] = "/persistentvolumes",
        [KUBE_CLASS] = "/storageclasses",
        [KUBE_EVENT] = "/events",
    };

    buf_add_str(out, kind == KUBE_CLASS ? "/apis/storage.k8s.io/v1" : "/api/v1");
    if (name.space[0] != '\0') {
        buf_add_str(out, "/namespaces/");
        text_uri_encode(out, span_str(name.space), SLASHES_ENCODED);
    }
    buf_add_str(out, collections[kind]);
    if (name.name[0] != '\0') {
        buf_u8(out, '/');
        text_uri_encode(out, span_str(name.name), SLASHES_ENCODED);
    }
    if (kind == KUBE_CLAIM_STATUS)
        buf_add_str(out, "/status");
}

static int call(struct kube *k, struct kube_request request, enum kube_kind kind,
                struct kube_name name, json_t **out, struct err *why)
{
    struct buf path = {0};
    json_t *result = NULL;
    int err;

    kube_add_path(&path, kind, name);
    request.target = buf_span(&path);
    err = path.err < 0 ? path.err : kube_request(k, &request, &result, why);
    if (err == 0 && (kube_is(result, "metadata.name", "") || kube_is(result, "metadata.uid", "") ||
                     kube_is(result, "metadata.resourceVersion", "")))
        err = err_set(why, -EPROTO, "Kubernetes API: the response to %s %.*s lacks metadata",
                      request.method, (int)path.len, (const char *)path.data);
    if (err == 0 && out != NULL)
        *out = json_incref(result);
    json_decref(result);
    buf_fini(&path);
    return err;
}

int kube_get(struct kube *k, enum kube_kind kind, struct kube_name name, json_t **out,
             struct err *why)
{
    return call(k, (struct kube_request){.method = "GET"}, kind, name, out, why);
}

int kube_create(struct kube *k, enum kube_kind kind, json_t *draft, json_t **out, struct err *why)
{
    struct kube_request request = {.method = "POST", .body = draft};
    struct kube_name collection = {kube_name_of(draft).space, ""};
    int err = draft != NULL ? call(k, request, kind, collection, out, why) : -ENOMEM;

    json_decref(draft);
    return err;
}

/* Consumes the body, to which it adds the UID and version of the object as conditions. */
static int change(struct kube *k, const char *method, enum kube_kind kind, json_t **object,
                  json_t *body, struct err *why)
{
    const char *conditions = strcmp(method, "DELETE") == 0 ? "preconditions" : "metadata";
    json_t *identity =
        json_pack("{s:{s:s, s:s}}", conditions, "uid", kube_text(*object, "metadata.uid"),
                  "resourceVersion", kube_text(*object, "metadata.resourceVersion"));
    struct kube_request request = {.method = method, .body = body};
    json_t *before = *object;
    int err = -ENOMEM;

    if (json_object_update_recursive(body, identity) == 0)
        err = call(k, request, kind, kube_name_of(before), object, why);
    if (err == 0)
        json_decref(before);
    json_decref(identity);
    json_decref(body);
    return err == -ENOENT ? -ESTALE : err;
}

int kube_patch(struct kube *k, enum kube_kind kind, json_t **object, json_t *patch, struct err *why)
{
    return change(k, "PATCH", kind, object, patch, why);
}

int kube_delete(struct kube *k, enum kube_kind kind, json_t **object, struct err *why)
{
    return change(k, "DELETE", kind, object,
                  json_pack("{s:s, s:s}", "apiVersion", "v1", "kind", "DeleteOptions"), why);
}

/* A merge patch replaces a whole array, so it repeats the finalizers of others. */
static json_t *finalizer_patch(const json_t *object, const char *name, bool is_wanted)
{
    const json_t *old = kube_member(object, "metadata.finalizers");
    json_t *list = json_array();
    int failed = 0;

    for (size_t i = 0; i < json_array_size(old); i++)
        if (is_wanted || strcmp(kube_string(json_array_get(old, i)), name) != 0)
            failed |= json_array_append(list, json_array_get(old, i));
    if (is_wanted && !kube_has_finalizer(object, name))
        failed |= json_array_append_new(list, json_string(name));
    if (failed) {
        json_decref(list);
        return NULL;
    }
    return json_pack("{s:{s:o}}", "metadata", "finalizers", list);
}

int kube_add_finalizer(struct kube *k, enum kube_kind kind, json_t **object, const char *name,
                       struct err *why)
{
    return kube_patch(k, kind, object, finalizer_patch(*object, name, true), why);
}

int kube_remove_finalizer(struct kube *k, enum kube_kind kind, json_t **object, const char *name,
                          struct err *why)
{
    return kube_patch(k, kind, object, finalizer_patch(*object, name, false), why);
}
