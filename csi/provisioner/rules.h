/* rules.h - decides what a claim or a PersistentVolume needs. Pure. */
#ifndef KVFS_CSI_PROVISIONER_RULES_H
#define KVFS_CSI_PROVISIONER_RULES_H

#include "csi/base/volume.h"
#include "csi/kube/object.h"

#define HANDLE_PREFIX "pvc-" /* the claim's UID follows */

/* Keeps a claim while its directory may exist without a volume. */
#define CLAIM_FINALIZER CSI_DRIVER_NAME "/provisioning"
/* Keeps a volume with the policy Delete while its directory may exist. */
#define VOLUME_FINALIZER CSI_DRIVER_NAME "/delete-directory"

#define PROVISIONED_BY_ANNOTATION "pv.kubernetes.io/provisioned-by"
#define DIRECTORY_ANNOTATION CSI_DRIVER_NAME "/directory"
/* The UID of the object that was confirmed. A copy has the annotation, but another UID. */
#define OWNER_ANNOTATION CSI_DRIVER_NAME "/owner-uid"
/* The description_digest() that kvfs has a record of. */
#define RECORDED_ANNOTATION CSI_DRIVER_NAME "/recorded"
#define STATE_ANNOTATION CSI_DRIVER_NAME "/state"
#define STATE_CREATED "created"
#define STATE_CONFIRMED "confirmed" /* it existed while its claim had the finalizer */
#define STATE_ABANDONED "abandoned" /* it exists only so that an unused directory is deleted */

enum claim_need {
    CLAIM_NEEDS_NOTHING,
    CLAIM_NEEDS_VOLUME,
    CLAIM_NEEDS_FINISHING, /* it has the finalizer, but is bound or deleted */
    CLAIM_NEEDS_EXPANSION, /* perhaps by another driver */
};
enum claim_need claim_need(const json_t *claim);
/* Reads the requested size. 0, or -EINVAL with a reason. */
int claim_size(const json_t *claim, int64_t *out, struct err *why);
const char *claim_class(const json_t *claim); /* borrowed */
bool claim_awaits_consumer(const json_t *claim, const json_t *class);
/* True if the claim asks for data that another controller, a volume populator, provides. */
bool claim_has_populator(const json_t *claim);
bool claim_has_mode(const json_t *claim, const char *access_mode);
/* 0 if the driver supports all that the two ask for; else -EINVAL with a reason. */
int claim_check(const json_t *claim, const json_t *class, struct err *why);

enum volume_need {
    VOLUME_NEEDS_NOTHING,
    VOLUME_NEEDS_FINALIZER,
    VOLUME_NEEDS_NO_FINALIZER,
    VOLUME_NEEDS_OWNER,     /* 0.6.0 has confirmed it, or the object of which it is a copy */
    VOLUME_NEEDS_RETAINING, /* it is a copy with the policy Delete */
    VOLUME_NEEDS_RECLAIMING,
    VOLUME_NEEDS_RECORDING,
};
enum volume_need volume_need(const json_t *volume);
/* True if this driver has provisioned the volume. Its name is then its handle. */
bool volume_is_dynamic(const json_t *volume);
/* True if the directory was made for this very object. No other may have files deleted. */
bool volume_is_owner(const json_t *volume);
/* True if the volume's claim is the one after which it is named. */
bool volume_has_first_claim(const json_t *volume);

#endif
