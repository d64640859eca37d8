/*
 * node.c - compares each request with the volume's state, and takes the steps that are missing.
 *
 * The kubelet undoes a call that has timed out, but assumes that any other failure left nothing.
 * It may omit any call after its own restart, and does not stage a volume again for a further pod.
 */
#include "csi/plugin/node.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "csi/plugin/admission.h"
#include "csi/plugin/loss.h"
#include "csi/host/mounting.h"
#include "csi/plugin/probe.h"
#include "csi/plugin/publishing.h"
#include "csi/plugin/staging.h"

/* A request, and both possible mounts of its volume. */
struct operation {
    const struct volume_request *request;
    const char *path; /* its target, or else its staging path */
    struct volume mounts[N_MOUNT_RANKS];
};

static void operation_init(struct operation *op, struct plugin *p, const struct volume_request *r)
{
    op->request = r;
    op->path = r->target[0] != '\0' ? r->target : r->spec.staging;
    for (enum mount_rank rank = 0; rank < N_MOUNT_RANKS; rank++)
        volume_init(&op->mounts[rank], p, mount_name_of(r->handle, rank));
}

static void operation_fini(struct operation *op)
{
    for (enum mount_rank rank = 0; rank < N_MOUNT_RANKS; rank++)
        volume_fini(&op->mounts[rank]);
}

static struct mount_spec spec_for(const struct volume *v, const struct volume_request *r)
{
    struct mount_spec spec = r->spec;
    size_t len = strlen(spec.staging);

    (void)snprintf(spec.staging + len, sizeof(spec.staging) - len, "%s", v->name.suffix);
    return spec;
}

static bool is_staged_for(const struct volume *v, const struct volume_request *r)
{
    return v->state != VOLUME_UNSTAGED && strcmp(v->spec.staging, spec_for(v, r).staging) == 0;
}

/* Returns a mount that was staged at another path than the request's, or NULL. */
static const struct volume *find_stray(const struct operation *op)
{
    for (const struct volume *v = op->mounts; v < op->mounts + N_MOUNT_RANKS; v++) {
        if (v->state != VOLUME_UNSTAGED && !is_staged_for(v, op->request))
            return v;
    }
    return NULL;
}

/* Returns the mount that is bound at the request's path, or NULL. */
static struct volume *find_owner(struct operation *op)
{
    for (struct volume *v = op->mounts; v < op->mounts + N_MOUNT_RANKS; v++) {
        if (volume_owns(v, mount_table_find(&v->mounts, op->path)))
            return v;
    }
    return NULL;
}

/* Readers and writers never share a mount: it could not be written, or would hold the tree. */
static struct volume *choose(struct operation *op)
{
    bool reads_only = op->request->spec.sharing == SHARING_READ_ONLY;

    for (struct volume *v = op->mounts; v < op->mounts + N_MOUNT_RANKS; v++) {
        if (v->state != VOLUME_UNSTAGED && (v->spec.sharing == SHARING_READ_ONLY) == reads_only)
            return v;
    }
    return &op->mounts[op->mounts[MOUNT_FIRST].state == VOLUME_UNSTAGED ? MOUNT_FIRST
                                                                        : MOUNT_SECOND];
}

static bool is_idle(const struct volume *v)
{
    return v->state == VOLUME_DOWN && volume_next_target(v, NULL) == NULL;
}

/* The mountOptions may have been edited. That must not fail running pods, so the new ones wait. */
static int update_record(struct volume *v, const struct volume_request *r, struct err *why)
{
    struct mount_spec spec = spec_for(v, r);
    int err;

    if (v->state != VOLUME_UNSTAGED && !is_idle(v))
        return 0;
    /* Whether such a mount is alive is unknown, so its pods are left alone. */
    if (volume_next_target(v, NULL) != NULL)
        return err_set(why, -EBUSY, "%s was deleted; delete the volume's pods on this worker",
                       v->record.dir);
    err = record_save_spec(&v->record, &spec);
    if (err < 0)
        return err_set(why, -EIO, "cannot write to %s: %s", v->record.dir, strerror(-err));
    return volume_refresh(v, why);
}

/* --- changes --- */

static int stage(struct operation *op, struct err *why)
{
    const struct volume *stray = find_stray(op);
    struct volume *v = choose(op);
    int err;

    if (stray != NULL)
        return err_set(why, -EEXIST, "it is already staged at %s", stray->spec.staging);
    err = update_record(v, op->request, why);
    if (err < 0)
        return err;
    if (v->spec.sharing != op->request->spec.sharing)
        return err_set(why, -EEXIST, "it is already staged with another access mode");
    if (volume_next_target(v, NULL) != NULL) /* only the publish tells which pod is meant */
        return 0;
    err = staging_mount(v, why);
    volume_postpone_end(v);
    if (err < 0 && err != -ETIMEDOUT && is_idle(v))
        (void)staging_end(v, NULL);
    return err;
}

static int unstage(struct operation *op, struct err *why)
{
    struct volume *end = op->mounts + N_MOUNT_RANKS;
    int err = 0;

    if (find_stray(op) != NULL)
        return 0;
    for (struct volume *v = op->mounts; v < end; v++) {
        const struct mount_entry *target = volume_next_target(v, NULL);

        if (target != NULL)
            return err_set(why, -EBUSY, "it is still published at %s", target->path);
    }
    for (struct volume *v = op->mounts; err == 0 && v < end; v++) {
        if (v->state == VOLUME_UNSTAGED) /* a kill or a reboot may have left the mount point */
            v->spec = spec_for(v, op->request);
        err = staging_end(v, why);
    }
    return err;
}

static int publish(struct operation *op, struct err *why)
{
    const struct volume_request *r = op->request;
    struct volume *owner = find_owner(op), *v = owner != NULL ? owner : choose(op);
    int err;

    if (!is_staged_for(&op->mounts[MOUNT_FIRST], r) && !is_staged_for(&op->mounts[MOUNT_SECOND], r))
        return err_set(why, -EBUSY, "it is not staged at %s", r->spec.staging);
    err = update_record(v, r, why);
    if (err == 0 && !r->is_read_only && r->spec.sharing != v->spec.sharing)
        return err_set(why, -EBUSY, "it is staged with another access mode");
    return err < 0 ? err : publishing_add(v, r, why);
}

/* A loss fails the call after its work is done, so the kubelet's retry succeeds. */
static int unpublish(struct operation *op, struct err *why)
{
    struct volume *owner = find_owner(op), *end = op->mounts + N_MOUNT_RANKS;
    int err = mounting_remove_point(op->path, op->mounts[MOUNT_FIRST].deadline_us, why);

    if (owner != NULL && admission_check(owner, op->path, NULL) == 0)
        volume_postpone_end(owner);
    for (struct volume *v = op->mounts; err == 0 && v < end; v++) {
        admission_forget(v, op->path);
        err = loss_take(v, why);
    }
    return err;
}

static int change(struct operation *op, enum request_kind kind, struct err *why)
{
    if (mount_table_find(&op->mounts[MOUNT_FIRST].mounts, op->path) != NULL &&
        find_owner(op) == NULL)
        return err_set(why, -EBUSY, "something else is mounted at %s", op->path);
    if (kind == REQUEST_STAGE)
        return stage(op, why);
    if (kind == REQUEST_UNSTAGE)
        return unstage(op, why);
    if (kind == REQUEST_PUBLISH)
        return publish(op, why);
    assert(kind == REQUEST_UNPUBLISH);
    return unpublish(op, why);
}

int node_change(struct plugin *p, enum request_kind kind, const struct volume_request *r,
                struct err *why)
{
    struct operation op;
    int err;

    operation_init(&op, p, r);
    err = path_check_links(op.path, why);
    for (struct volume *v = op.mounts; err == 0 && v < op.mounts + N_MOUNT_RANKS; v++)
        err = volume_lock(v, v->deadline_us, why);
    for (struct volume *v = op.mounts; err == 0 && v < op.mounts + N_MOUNT_RANKS; v++) {
        err = volume_refresh(v, why);
        if (err == 0)
            err = loss_review(v, why);
    }
    if (err == 0)
        err = change(&op, kind, why);
    operation_fini(&op);
    return err < 0 ? err_wrap(why, err, "volume %s", r->handle) : 0;
}

/* --- statistics --- */

static int examine(const struct volume *v, const char *path, struct volume_stats *out)
{
    const struct mount_entry *top = mount_table_find(&v->mounts, path);

    if (admission_check(v, path, &out->condition) < 0)
        return -EBUSY;
    if (v->state != VOLUME_MOUNTED)
        return volume_explain(v, -EIO, &out->condition);
    if (top == NULL || top->device != v->device)
        return err_set(&out->condition, -EIO, "the pod's mount has ended");
    return probe_volume(v, &out->usage, &out->condition);
}

int node_stats(struct plugin *p, const struct volume_request *r, struct volume_stats *out,
               struct err *why)
{
    const struct volume *found = NULL;
    struct operation op;
    int err = 0;

    operation_init(&op, p, r);
    for (struct volume *v = op.mounts; err == 0 && found == NULL && v < op.mounts + N_MOUNT_RANKS;
         v++) {
        err = volume_refresh(v, why);
        if (err == 0 &&
            (volume_owns(v, mount_table_find(&v->mounts, op.path)) || is_staged_for(v, r)))
            found = v;
    }
    if (found != NULL) {
        *out = (struct volume_stats){.condition = {"the volume is mounted"}};
        out->is_abnormal = examine(found, op.path, out) < 0;
    } else if (err == 0) {
        err = err_set(why, -ENOENT, "volume %s is not mounted at %s", r->handle, op.path);
    }
    operation_fini(&op);
    return err;
}
