/*
 * object.h - reads the JSON objects of the Kubernetes API. Pure.
 *
 * A path names nested members, as in "spec.claimRef.uid". Results borrow from the object. A member
 * that is missing or of another type reads as NULL or "", and every object may be NULL.
 */
#ifndef KVFS_CSI_KUBE_OBJECT_H
#define KVFS_CSI_KUBE_OBJECT_H

#include <jansson.h>

#include "common/base/buf.h"
#include "common/base/err.h"

/* Parses an object without its managedFields. Changes the bytes. The caller owns *out. -EPROTO. */
int kube_parse(uint8_t *text, size_t len, json_t **out, struct err *why);

json_t *kube_member(const json_t *object, const char *path);
const char *kube_string(const json_t *value);
const char *kube_text(const json_t *object, const char *path);
bool kube_is(const json_t *object, const char *path, const char *text);
const char *kube_annotation(const json_t *object, const char *name);
bool kube_has_finalizer(const json_t *object, const char *name);
/* True if the object has been deleted, and only its finalizers keep it. */
bool kube_is_terminating(const json_t *object);

/* Parses a size such as "1.5Gi", "2e9" or "1500m", rounding up. 0, -EINVAL, -ERANGE above 1 EiB. */
int kube_parse_size(const char *text, int64_t *out);

#endif
