/* manifest.h - builds Kubernetes objects. Pure. The caller owns the result; NULL: out of memory. */
#ifndef KVFS_CSI_PROVISIONER_MANIFEST_H
#define KVFS_CSI_PROVISIONER_MANIFEST_H

#include "csi/kube/object.h"
#include "csi/provisioner/directory.h"

/* The claim and the class have passed claim_check(). */
json_t *manifest_volume(const struct directory *dir, const json_t *claim, const json_t *class);
/* For a claim that no longer wants one. Kubernetes releases it, and then it is deleted as usual. */
json_t *manifest_abandoned_volume(const struct directory *dir, const json_t *claim);

/* These two bind a directory in a new Kubernetes. The volume can grow, but never deletes files. */
json_t *manifest_adopted_volume(const struct directory *dir, const json_t *description);
json_t *manifest_adopting_claim(const struct directory *dir, const json_t *description);

#endif
