/* resource.h - reads and changes single objects. Calls block, and fail as kube_request() does. */
#ifndef KVFS_CSI_KUBE_RESOURCE_H
#define KVFS_CSI_KUBE_RESOURCE_H

#include "csi/kube/api.h"

enum kube_kind { KUBE_CLAIM, KUBE_CLAIM_STATUS, KUBE_VOLUME, KUBE_CLASS, KUBE_EVENT };

/* The strings are borrowed, and "" where they do not apply. */
struct kube_name {
    const char *space, *name;
};

struct kube_name kube_name_of(const json_t *object);
/* Appends the path of an object, or without a name that of its collection. */
void kube_add_path(struct buf *out, enum kube_kind kind, struct kube_name name);

/* The caller owns *out, which has a UID and a version. It is current, and never from a cache. */
int kube_get(struct kube *k, enum kube_kind kind, struct kube_name name, json_t **out,
             struct err *why);
/* Consumes the draft; NULL gives -ENOMEM. out may be NULL. */
int kube_create(struct kube *k, enum kube_kind kind, json_t *draft, json_t **out, struct err *why);

/*
 * These change an object only if it is still as in *object, which they then replace by the result.
 * -ESTALE: it has changed, or is gone. The merge patch is consumed; NULL gives -ENOMEM.
 */
int kube_patch(struct kube *k, enum kube_kind kind, json_t **object, json_t *patch,
               struct err *why);
int kube_add_finalizer(struct kube *k, enum kube_kind kind, json_t **object, const char *name,
                       struct err *why);
int kube_remove_finalizer(struct kube *k, enum kube_kind kind, json_t **object, const char *name,
                          struct err *why);
/* For an object with a finalizer, which becomes terminating. */
int kube_delete(struct kube *k, enum kube_kind kind, json_t **object, struct err *why);

#endif
