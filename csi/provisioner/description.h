/*
 * description.h - what kvfs records of a PersistentVolume, so that a new Kubernetes can bind it
 * again. It has the shape of the volume's spec, and only some of its members. Pure.
 */
#ifndef KVFS_CSI_PROVISIONER_DESCRIPTION_H
#define KVFS_CSI_PROVISIONER_DESCRIPTION_H

#include "csi/kube/object.h"

/* Picks those members from a spec. The caller owns the result; NULL: out of memory. */
json_t *description_of(const json_t *spec);
/* Appends the text of a volume's description. 0 or -ENOMEM. */
int description_encode(const json_t *volume, struct buf *out);
/* Changes the bytes, and drops unknown members. The caller owns *out. -EBADMSG or -ENOMEM. */
int description_decode(struct buf *text, json_t **out);

struct description_digest {
    char text[17];
};
/* Differs for each description, and for each copy of the object. */
struct description_digest description_digest(const json_t *volume);

#endif
