/*
 * reconcile_volume.c - records bound volumes, and deletes released ones. No other code of the
 * driver decides to delete data.
 *
 * After the checks, the order is: the volume becomes terminating, then the files, the marker, the
 * quota, the records and the finalizer go. The first step fails if the volume has changed since the
 * checks, and keeps Kubernetes from offering it to a claim. The marker outlasts the files.
 */
#include "csi/provisioner/reconcile.h"

#include <errno.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/private_errors.h"
#include "csi/kube/event.h"
#include "csi/kube/watch.h"
#include "csi/provisioner/description.h"
#include "csi/provisioner/holders.h"
#include "csi/provisioner/rules.h"
#include "csi/provisioner/size.h"

int volume_directory(struct reconcile_pass *p, const json_t *volume, struct directory *out)
{
    const char *recorded = kube_annotation(volume, DIRECTORY_ANNOTATION);
    int err = directory_init(out, p->cluster, p->prefix, kube_name_of(volume).name, &p->why);

    if (err == 0 && strcmp(recorded, out->key) != 0)
        return err_set(&p->why, -EINVAL,
                       "the provisioner has --prefix %s, but the volume's directory is '%s'",
                       p->prefix, recorded);
    return err;
}

int volume_confirm(struct reconcile_pass *p, json_t **volume)
{
    return kube_patch(p->kube, KUBE_VOLUME, volume,
                      json_pack("{s:{s:{s:s, s:s}}}", "metadata", "annotations", STATE_ANNOTATION,
                                STATE_CONFIRMED, OWNER_ANNOTATION,
                                kube_text(*volume, "metadata.uid")),
                      &p->why);
}

/* --- checks --- */

static struct kube_name claim_name(const json_t *volume)
{
    return (struct kube_name){kube_text(volume, "spec.claimRef.namespace"),
                              kube_text(volume, "spec.claimRef.name")};
}

/* Reads whichever claim now has that name. Leaves *out NULL if there is none. */
static int find_claim(struct reconcile_pass *p, json_t **out)
{
    struct err why = {{0}};
    int err = kube_get(p->kube, KUBE_CLAIM, claim_name(p->object), out, &why);

    return err == 0 || err == -ENOENT ? 0 : err_set(&p->why, err, "%s", why.msg);
}

/* The phase Released comes from a controller's cache, so the claim is read too. */
static int check_claim(struct reconcile_pass *p, const struct directory *dir)
{
    const json_t *reference = kube_member(p->object, "spec.claimRef");
    struct kube_name name = claim_name(p->object);
    json_t *claim = NULL;
    int err;

    if (!volume_has_first_claim(p->object))
        return err_set(&p->why, MUST_RETAIN, "it was made for another claim");
    err = find_claim(p, &claim);
    if (claim == NULL)
        return err;
    if (kube_is(claim, "spec.volumeName", dir->handle) ||
        (kube_is(claim, "spec.volumeName", "") &&
         kube_is(claim, "metadata.uid", kube_text(reference, "uid"))))
        err = err_set(&p->why, -EBUSY, "the claim %s/%s still exists", name.space, name.name);
    json_decref(claim);
    return err;
}

static int check_other_volume(void *arg, const json_t *other)
{
    struct reconcile_pass *p = arg;
    const char *handle = kube_name_of(p->object).name;

    if (kube_is(other, "spec.csi.driver", CSI_DRIVER_NAME) &&
        kube_is(other, "spec.csi.volumeHandle", handle) && !kube_is(other, "metadata.name", handle))
        return err_set(&p->why, MUST_RETAIN, "the volume %s uses it too", kube_name_of(other).name);
    return 0;
}

static int check_other_volumes(struct reconcile_pass *p)
{
    struct kube_watch all = {.kind = KUBE_VOLUME, .visit = check_other_volume, .arg = p};
    int err = kube_list(p->kube, &all, &p->why);

    kube_watch_fini(&all);
    return err;
}

static int check_directory(struct reconcile_pass *p, const struct directory *dir,
                           struct directory_state *out)
{
    int err = directory_inspect(dir, out, &p->why);

    if (err == 0 && out->owner == DIRECTORY_FOREIGN)
        return err_set(&p->why, MUST_RETAIN, "the driver did not make it for this claim");
    if (err == 0 && out->has_entries && !volume_is_owner(p->object))
        return err_set(&p->why, MUST_RETAIN, "it has files, but this volume was never confirmed");
    return err;
}

/* --- actions --- */

static int remove_finalizer(struct reconcile_pass *p)
{
    return kube_remove_finalizer(p->kube, KUBE_VOLUME, &p->object, VOLUME_FINALIZER, &p->why);
}

/* The policy records the decision, so the data stays even when the reason has gone. */
static int retain(struct reconcile_pass *p)
{
    int err = kube_patch(p->kube, KUBE_VOLUME, &p->object,
                         json_pack("{s:{s:s}}", "spec", "persistentVolumeReclaimPolicy", "Retain"),
                         &p->why);

    if (err == 0) {
        err_wrap(&p->why, 0, "the directory %s is kept, and the policy is now Retain",
                 kube_annotation(p->object, DIRECTORY_ANNOTATION));
        kube_report(p->kube, p->object, EVENT_VOLUME_RETAINED, -EPERM, p->why.msg);
    }
    return err;
}

static int retain_copy(struct reconcile_pass *p, const char *cause)
{
    err_set(&p->why, 0,
            "%s. To adopt the files, set this volume's spec.claimRef.uid to the UID of the claim "
            "%s/%s; see 'Rebuild Kubernetes' in the manual",
            cause, claim_name(p->object).space, claim_name(p->object).name);
    return retain(p);
}

/* Kubernetes never repeats a UID, so where the first claim exists, the volume is no import. */
static int prove_or_retain(struct reconcile_pass *p)
{
    json_t *claim = NULL;
    int err = find_claim(p, &claim);

    if (err == 0 && kube_is(claim, "metadata.uid", kube_text(p->object, "spec.claimRef.uid")))
        err = volume_confirm(p, &p->object);
    else if (err == 0 && kube_is(p->object, "spec.persistentVolumeReclaimPolicy", "Delete"))
        err = retain_copy(p, "this volume of kvfs 0.6.0 may be a copy, since its claim is gone");
    json_decref(claim);
    return err;
}

static int delete_volume(struct reconcile_pass *p, const struct directory *dir, bool has_entries)
{
    struct ledger ledger = directory_ledger(dir);
    /* Repeated for a terminating volume, since its policy may have changed during the checks. */
    int err = kube_delete(p->kube, KUBE_VOLUME, &p->object, &p->why);

    if (err == 0 && has_entries)
        err = directory_empty(dir, &p->why);
    if (err == 0)
        err = directory_remove(dir, &p->why);
    if (err == 0)
        err = size_remove(dir, &p->why);
    if (err == 0)
        err = ledger_forget(&ledger, dir->handle, &p->why);
    if (err == 0)
        err = remove_finalizer(p);
    if (err == 0)
        log_event(EVENT_VOLUME_DELETED, "directory=%s", dir->key);
    return err;
}

/* While it only waits for a lease, a pass lists no volumes. */
static int reclaim(struct reconcile_pass *p)
{
    bool has_waited = p->observations->len > 0;
    struct directory_state seen = {0};
    struct directory dir;
    int err = volume_directory(p, p->object, &dir);

    if (err < 0)
        return err;
    err = check_claim(p, &dir);
    if (err == 0 && !has_waited)
        err = check_other_volumes(p);
    if (err == 0)
        err = check_directory(p, &dir, &seen);
    if (err == 0)
        err = holders_check(&dir, p->observations, &p->why);
    if (err == 0 && has_waited)
        err = check_other_volumes(p);
    if (err == 0) /* again, since a holder or its journal may have added files */
        err = check_directory(p, &dir, &seen);
    if (err == 0)
        err = delete_volume(p, &dir, seen.has_entries);
    return err == MUST_RETAIN ? retain(p) : err;
}

/* --- recording --- */

static int check_unchanged(struct reconcile_pass *p)
{
    json_t *now = NULL;
    int err = kube_get(p->kube, KUBE_VOLUME, kube_name_of(p->object), &now, &p->why);

    if (err == -ENOENT || (err == 0 && !json_equal(now, p->object)))
        err = -ESTALE;
    json_decref(now);
    return err;
}

/* The write is conditional on a read before the check, so a paused provisioner undoes nothing. */
static int store_description(struct reconcile_pass *p, const struct directory *dir)
{
    struct ledger ledger = directory_ledger(dir);
    struct ledger_key key = {LEDGER_CLAIM, dir->handle, ""};
    struct ledger_entry old = {0};
    struct buf text = {0};
    int err = ledger_read(&ledger, key, &old, &p->why);

    if (err == 0 || err == -ENOENT)
        err = check_unchanged(p);
    if (err == 0)
        err = description_encode(p->object, &text);
    if (err == 0)
        err = ledger_write(&ledger, key, old.seq, buf_span(&text), &p->why);
    buf_fini(&text);
    buf_fini(&old.text);
    return err;
}

static int record(struct reconcile_pass *p)
{
    struct directory dir;
    int err = volume_directory(p, p->object, &dir);

    if (err == 0)
        err = store_description(p, &dir);
    if (err < 0)
        return err;
    return kube_patch(p->kube, KUBE_VOLUME, &p->object,
                      json_pack("{s:{s:{s:s}}}", "metadata", "annotations", RECORDED_ANNOTATION,
                                description_digest(p->object).text),
                      &p->why);
}

int reconcile_volume(struct reconcile_pass *p)
{
    switch (volume_need(p->object)) {
    case VOLUME_NEEDS_FINALIZER:
        return kube_add_finalizer(p->kube, KUBE_VOLUME, &p->object, VOLUME_FINALIZER, &p->why);
    case VOLUME_NEEDS_NO_FINALIZER:
        return remove_finalizer(p);
    case VOLUME_NEEDS_OWNER:
        return prove_or_retain(p);
    case VOLUME_NEEDS_RETAINING:
        return retain_copy(p, "it was not made for this object, which may be a copy");
    case VOLUME_NEEDS_RECLAIMING:
        p->failure = EVENT_VOLUME_FAILED_DELETE;
        return reclaim(p);
    case VOLUME_NEEDS_RECORDING:
        return record(p);
    case VOLUME_NEEDS_NOTHING:
        break;
    }
    return 0;
}
