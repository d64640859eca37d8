/*
 * reconcile_claim.c - provisions and expands the volume of a claim.
 *
 * The order is: the claim's finalizer, the quota, the directory, the volume, its confirmation, and
 * the removal of the finalizer. So an object in Kubernetes always accounts for what is in kvfs.
 * Nothing here deletes. A claim that is deleted halfway still gets a volume, which
 * reconcile_volume.c then deletes.
 */
#include "csi/provisioner/reconcile.h"

#include <errno.h>
#include <string.h>

#include "csi/kube/event.h"
#include "csi/provisioner/manifest.h"
#include "csi/provisioner/mount_check.h"
#include "csi/provisioner/rules.h"
#include "csi/provisioner/size.h"

/* Leaves *out NULL if there is no such volume. */
static int find_volume(struct reconcile_pass *p, const char *name, json_t **out)
{
    struct err why = {{0}};
    int err = kube_get(p->kube, KUBE_VOLUME, (struct kube_name){"", name}, out, &why);

    return err == 0 || err == -ENOENT ? 0 : err_set(&p->why, err, "%s", why.msg);
}

/* Also proves that the claim is unchanged, if it has the finalizer already. */
static int hold_claim(struct reconcile_pass *p)
{
    return kube_add_finalizer(p->kube, KUBE_CLAIM, &p->object, CLAIM_FINALIZER, &p->why);
}

static void report_size(struct reconcile_pass *p, enum log_event reason,
                        const struct directory *dir, const json_t *volume)
{
    struct err text;

    err_set(&text, 0, "the volume is the kvfs directory %s, with a size of %s", dir->key,
            kube_text(volume, "spec.capacity.storage"));
    kube_report(p->kube, p->object, reason, 0, text.msg);
}

/* --- provisioning --- */

/*
 * Both writes are conditional on what was read before hold_claim(). A deletion can only begin after
 * that, and changes both records, so a provisioner that was paused brings nothing back.
 */
static int create_storage(struct reconcile_pass *p, const struct directory *dir)
{
    struct directory_state seen = {0};
    uint64_t serial = 0;
    int64_t bytes = 0;
    int err = claim_size(p->object, &bytes, &p->why);

    if (err == 0)
        err = directory_inspect(dir, &seen, &p->why);
    if (err == 0 && seen.owner == DIRECTORY_FOREIGN)
        err = err_set(&p->why, -EEXIST, "the directory %s exists, but was not made for this claim",
                      dir->key);
    if (err == 0)
        err = directory_check_room(dir, &p->why);
    if (err == 0)
        err = size_prepare(dir, &serial, &p->why);
    if (err == 0)
        err = hold_claim(p);
    if (err == 0)
        err = size_create(dir, bytes, serial, &p->why);
    if (err == 0 && seen.owner == DIRECTORY_ABSENT)
        err = directory_create(dir, &seen, &p->why);
    return err;
}

static int create_volume(struct reconcile_pass *p, json_t *manifest, json_t **out)
{
    int err = kube_create(p->kube, KUBE_VOLUME, manifest, out, &p->why);

    return err == -EEXIST ? -ESTALE : err;
}

/* Leaves *out NULL while the claim waits for its first pod. */
static int create_from_class(struct reconcile_pass *p, const struct directory *dir, json_t **out)
{
    struct kube_name name = {"", claim_class(p->object)};
    json_t *class = NULL;
    int err;

    if (name.name[0] == '\0')
        return err_set(&p->why, -EINVAL, "the claim names no StorageClass");
    err = kube_get(p->kube, KUBE_CLASS, name, &class, &p->why);
    if (err == 0)
        err = claim_check(p->object, class, &p->why);
    if (err == 0)
        err = mount_check(p->kvfs, p->object, class, &p->why);
    if (err == 0 && !claim_awaits_consumer(p->object, class)) {
        err = create_storage(p, dir);
        if (err == 0)
            err = create_volume(p, manifest_volume(dir, p->object, class), out);
        if (err == 0)
            report_size(p, EVENT_PROVISIONING_SUCCEEDED, dir, *out);
    }
    json_decref(class);
    return err;
}

/*
 * A provisioner that was paused may create a volume again, with the policy Delete, after someone
 * has retained the data and removed the first. The claim has no finalizer by then, so that volume
 * is never confirmed.
 */
static int confirm(struct reconcile_pass *p, json_t **volume)
{
    int err;

    if (strcmp(kube_annotation(*volume, STATE_ANNOTATION), STATE_CREATED) != 0)
        return 0;
    err = hold_claim(p);
    return err < 0 ? err : volume_confirm(p, volume);
}

static int finish(struct reconcile_pass *p, const struct directory *dir, json_t **volume)
{
    int err = 0;

    if (*volume != NULL)
        err = confirm(p, volume);
    else if (!kube_is(p->object, "spec.volumeName", dir->handle)) /* so no pod has used it */
        err = create_volume(p, manifest_abandoned_volume(dir, p->object), volume);
    return err < 0
               ? err
               : kube_remove_finalizer(p->kube, KUBE_CLAIM, &p->object, CLAIM_FINALIZER, &p->why);
}

static int provision(struct reconcile_pass *p, enum claim_need need)
{
    char handle[VOLUME_HANDLE_LEN_MAX + 2]; /* a truncated one is still too long */
    struct directory dir;
    json_t *volume = NULL;
    int err;

    (void)snprintf(handle, sizeof(handle), HANDLE_PREFIX "%s",
                   kube_text(p->object, "metadata.uid"));
    err = directory_init(&dir, p->cluster, p->prefix, handle, &p->why);
    if (err == 0)
        err = find_volume(p, handle, &volume);
    if (err == 0 && need == CLAIM_NEEDS_VOLUME) {
        if (volume == NULL)
            err = create_from_class(p, &dir, &volume);
        else if (!volume_has_first_claim(volume))
            err = err_set(&p->why, -EEXIST, "the volume %s exists, but is not for this claim",
                          handle);
    }
    if (err == 0 && kube_has_finalizer(p->object, CLAIM_FINALIZER) &&
        (volume != NULL || need == CLAIM_NEEDS_FINISHING))
        err = finish(p, &dir, &volume);
    json_decref(volume);
    return err;
}

/* --- expansion --- */

static json_t *capacity_patch(const char *section, const char *size)
{
    return json_pack("{s:{s:{s:s}}}", section, "capacity", "storage", size);
}

static int raise_quota(struct reconcile_pass *p, const struct directory *dir, int64_t bytes)
{
    struct directory_state seen = {0};
    int err = directory_inspect(dir, &seen, &p->why);

    if (err == 0 && seen.owner == DIRECTORY_ABSENT)
        return err_set(&p->why, -ENOENT, "the directory %s does not exist", dir->key);
    return err < 0 ? err : size_raise(dir, bytes, &p->why);
}

/* The claim's status comes last, since it is what shows that work is left. */
static int expand_volume(struct reconcile_pass *p, json_t **volume)
{
    const char *request = kube_text(p->object, "spec.resources.requests.storage");
    int64_t bytes = 0, capacity = 0;
    struct directory dir;
    int err = claim_size(p->object, &bytes, &p->why);

    if (err < 0)
        return err;
    (void)kube_parse_size(kube_text(*volume, "spec.capacity.storage"), &capacity);
    if (volume_is_dynamic(*volume)) {
        err = volume_directory(p, *volume, &dir);
        if (err == 0)
            err = raise_quota(p, &dir, bytes > capacity ? bytes : capacity);
    } else if (capacity < bytes) {
        return err_set(&p->why, -EPERM,
                       "the volume is pre-existing: raise its quota with 'kvctl quota set', and "
                       "then the capacity of its PersistentVolume");
    } else {
        err = directory_init(&dir, p->cluster, p->prefix,
                             kube_text(*volume, "spec.csi.volumeHandle"), &p->why);
    }
    if (err == 0 && capacity < bytes)
        err = kube_patch(p->kube, KUBE_VOLUME, volume, capacity_patch("spec", request), &p->why);
    if (err == 0)
        err = kube_patch(p->kube, KUBE_CLAIM_STATUS, &p->object,
                         capacity_patch("status", kube_text(*volume, "spec.capacity.storage")),
                         &p->why);
    if (err == 0)
        report_size(p, EVENT_VOLUME_RESIZE_SUCCESSFUL, &dir, *volume);
    return err;
}

static int expand(struct reconcile_pass *p)
{
    json_t *volume = NULL;
    int err = find_volume(p, kube_text(p->object, "spec.volumeName"), &volume);

    if (kube_is(volume, "spec.csi.driver", CSI_DRIVER_NAME) &&
        kube_is(volume, "spec.claimRef.uid", kube_text(p->object, "metadata.uid"))) {
        p->failure = EVENT_VOLUME_RESIZE_FAILED;
        err = expand_volume(p, &volume);
    }
    json_decref(volume);
    return err;
}

int reconcile_claim(struct reconcile_pass *p)
{
    enum claim_need need = claim_need(p->object);

    if (need == CLAIM_NEEDS_NOTHING)
        return 0;
    if (need == CLAIM_NEEDS_EXPANSION)
        return expand(p);
    p->failure = EVENT_PROVISIONING_FAILED;
    return provision(p, need);
}
