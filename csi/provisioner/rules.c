/* rules.c - each decision follows from the objects alone, so any process can continue the work. */
#include "csi/provisioner/rules.h"

#include <errno.h>
#include <string.h>

#include "csi/provisioner/description.h"

static bool names_driver(const json_t *object, const char *annotation)
{
    return strcmp(kube_annotation(object, annotation), CSI_DRIVER_NAME) == 0;
}

/* --- claims --- */

int claim_size(const json_t *claim, int64_t *out, struct err *why)
{
    const char *text = kube_text(claim, "spec.resources.requests.storage");

    if (kube_parse_size(text, out) < 0 || *out == 0)
        return err_set(why, -EINVAL, "the requested storage '%.64s' is not a size from 1 to 1Ei",
                       text);
    return 0;
}

/* An invalid request counts too, so that it gets an event. */
static bool requests_more(const json_t *claim)
{
    int64_t capacity = 0, request = 0;

    return kube_is(claim, "status.phase", "Bound") &&
           kube_parse_size(kube_text(claim, "status.capacity.storage"), &capacity) == 0 &&
           (claim_size(claim, &request, NULL) < 0 || request > capacity);
}

enum claim_need claim_need(const json_t *claim)
{
    bool is_bound = !kube_is(claim, "spec.volumeName", "");
    bool has_begun = kube_has_finalizer(claim, CLAIM_FINALIZER);

    if (has_begun)
        return is_bound || kube_is_terminating(claim) ? CLAIM_NEEDS_FINISHING : CLAIM_NEEDS_VOLUME;
    if (is_bound)
        return requests_more(claim) ? CLAIM_NEEDS_EXPANSION : CLAIM_NEEDS_NOTHING;
    /* Kubernetes sets this annotation once it has found no existing volume for the claim. */
    if (!kube_is_terminating(claim) && !claim_has_populator(claim) &&
        names_driver(claim, "volume.kubernetes.io/storage-provisioner"))
        return CLAIM_NEEDS_VOLUME;
    return CLAIM_NEEDS_NOTHING;
}

const char *claim_class(const json_t *claim)
{
    const char *legacy = kube_annotation(claim, "volume.beta.kubernetes.io/storage-class");

    return legacy[0] != '\0' ? legacy : kube_text(claim, "spec.storageClassName");
}

bool claim_awaits_consumer(const json_t *claim, const json_t *class)
{
    return kube_is(class, "volumeBindingMode", "WaitForFirstConsumer") &&
           kube_annotation(claim, "volume.kubernetes.io/selected-node")[0] == '\0';
}

bool claim_has_populator(const json_t *claim)
{
    return !kube_is(claim, "spec.dataSourceRef.apiGroup", "") &&
           !kube_is(claim, "spec.dataSourceRef.apiGroup", "snapshot.storage.k8s.io");
}

bool claim_has_mode(const json_t *claim, const char *access_mode)
{
    const json_t *modes = kube_member(claim, "spec.accessModes");

    for (size_t i = 0; i < json_array_size(modes); i++)
        if (strcmp(kube_string(json_array_get(modes, i)), access_mode) == 0)
            return true;
    return false;
}

static int check_class(const json_t *class, struct err *why)
{
    json_t *parameters = kube_member(class, "parameters");
    const json_t *options = kube_member(class, "mountOptions");

    if (!kube_is(class, "provisioner", CSI_DRIVER_NAME))
        return err_set(why, -EINVAL, "its provisioner is not " CSI_DRIVER_NAME);
    for (void *at = json_object_iter(parameters); at != NULL;
         at = json_object_iter_next(parameters, at))
        if (volume_check_parameter(json_object_iter_key(at),
                                   kube_string(json_object_iter_value(at)), why) < 0)
            return -EINVAL;
    if (json_array_size(options) > VOLUME_OPTIONS_MAX)
        return err_set(why, -EINVAL, "it has more than %u mount options", VOLUME_OPTIONS_MAX);
    for (size_t i = 0; i < json_array_size(options); i++)
        if (volume_check_mount_option(kube_string(json_array_get(options, i)), why) < 0)
            return -EINVAL;
    return 0;
}

int claim_check(const json_t *claim, const json_t *class, struct err *why)
{
    if (kube_is(claim, "spec.volumeMode", "Block"))
        return err_set(why, -EINVAL, "volumeMode Block is not supported; use Filesystem");
    if (!kube_is(claim, "spec.dataSource.name", "") ||
        !kube_is(claim, "spec.dataSourceRef.name", ""))
        return err_set(why, -EINVAL, "a dataSource is not supported: new volumes are empty");
    if (json_object_size(kube_member(claim, "spec.selector")) > 0)
        return err_set(why, -EINVAL, "a claim with a selector can only bind to an existing volume");
    if (!kube_is(claim, "spec.volumeAttributesClassName", ""))
        return err_set(why, -EINVAL, "volumeAttributesClassName is not supported");
    /* The kubelet mounts a volume only in its first mode, and neither of these allows the other. */
    if (claim_has_mode(claim, "ReadWriteOnce") && claim_has_mode(claim, "ReadOnlyMany") &&
        !claim_has_mode(claim, "ReadWriteMany"))
        return err_set(why, -EINVAL,
                       "ReadWriteOnce cannot be combined with ReadOnlyMany; use ReadWriteMany");
    if (check_class(class, why) < 0)
        return err_wrap(why, -EINVAL, "StorageClass %s", claim_class(claim));
    return 0;
}

/* --- volumes --- */

bool volume_is_dynamic(const json_t *volume)
{
    const char *name = kube_text(volume, "metadata.name");

    return names_driver(volume, PROVISIONED_BY_ANNOTATION) &&
           kube_is(volume, "spec.csi.driver", CSI_DRIVER_NAME) &&
           kube_is(volume, "spec.csi.volumeHandle", name) && volume_check_handle(name, NULL) == 0 &&
           span_has_prefix(span_str(name), span_str(HANDLE_PREFIX));
}

bool volume_has_first_claim(const json_t *volume)
{
    return volume_is_dynamic(volume) && !kube_is(volume, "spec.claimRef.namespace", "") &&
           !kube_is(volume, "spec.claimRef.name", "") &&
           kube_is(volume, "spec.claimRef.uid",
                   kube_text(volume, "metadata.name") + strlen(HANDLE_PREFIX));
}

static bool is_in_state(const json_t *volume, const char *state)
{
    return strcmp(kube_annotation(volume, STATE_ANNOTATION), state) == 0;
}

bool volume_is_owner(const json_t *volume)
{
    return is_in_state(volume, STATE_CONFIRMED) && !kube_is(volume, "metadata.uid", "") &&
           kube_is(volume, "metadata.uid", kube_annotation(volume, OWNER_ANNOTATION));
}

static bool has_policy_delete(const json_t *volume)
{
    return kube_is(volume, "spec.persistentVolumeReclaimPolicy", "Delete");
}

/* A retained volume of 0.6.0 gets its owner too, because its policy may change later. */
static enum volume_need ownership_need(const json_t *volume)
{
    if (!volume_is_dynamic(volume) || !is_in_state(volume, STATE_CONFIRMED) ||
        volume_is_owner(volume))
        return VOLUME_NEEDS_NOTHING;
    if (kube_annotation(volume, OWNER_ANNOTATION)[0] == '\0' && volume_has_first_claim(volume) &&
        (has_policy_delete(volume) || kube_is(volume, "status.phase", "Bound")))
        return VOLUME_NEEDS_OWNER;
    return has_policy_delete(volume) ? VOLUME_NEEDS_RETAINING : VOLUME_NEEDS_NOTHING;
}

static enum volume_need deletion_need(const json_t *volume)
{
    bool has_finalizer = kube_has_finalizer(volume, VOLUME_FINALIZER);
    bool has_claim = !kube_is(volume, "spec.claimRef.uid", "");

    if (!volume_is_dynamic(volume) || !has_policy_delete(volume) ||
        (kube_is_terminating(volume) && !has_claim))
        return has_finalizer ? VOLUME_NEEDS_NO_FINALIZER : VOLUME_NEEDS_NOTHING;
    if (!has_finalizer)
        return kube_is_terminating(volume) ? VOLUME_NEEDS_NOTHING : VOLUME_NEEDS_FINALIZER;
    return has_claim && kube_is(volume, "status.phase", "Released") ? VOLUME_NEEDS_RECLAIMING
                                                                    : VOLUME_NEEDS_NOTHING;
}

static bool needs_recording(const json_t *volume)
{
    return volume_is_dynamic(volume) && kube_is(volume, "status.phase", "Bound") &&
           !is_in_state(volume, STATE_CREATED) && !is_in_state(volume, STATE_ABANDONED) &&
           strcmp(kube_annotation(volume, RECORDED_ANNOTATION), description_digest(volume).text) !=
               0;
}

enum volume_need volume_need(const json_t *volume)
{
    enum volume_need need = ownership_need(volume);

    if (need == VOLUME_NEEDS_NOTHING)
        need = deletion_need(volume);
    return need == VOLUME_NEEDS_NOTHING && needs_recording(volume) ? VOLUME_NEEDS_RECORDING : need;
}
