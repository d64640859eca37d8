/*
 * node.c - compares each request with the volume's state, and takes the steps that are missing.
 *
 * The kubelet undoes a call that has timed out, but assumes that any other failure left nothing.
 */
#include "csi/plugin/node.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#include "csi/plugin/fs_group.h"
#include "csi/plugin/mounting.h"
#include "csi/plugin/probe.h"
#include "csi/plugin/staging.h"

static const char *path_of(const struct volume_request *r)
{
    return r->target[0] != '\0' ? r->target : r->spec.staging;
}

static bool is_staged_at(const struct volume *v, const char *path)
{
    return v->state != VOLUME_UNSTAGED && strcmp(v->spec.staging, path) == 0;
}

static int add_record(struct volume *v, const struct mount_spec *spec, struct err *why)
{
    int err;

    /* Whether such a mount is alive is unknown, so its pods are left alone. */
    if (volume_next_target(v, NULL) != NULL)
        return err_set(why, -EBUSY, "%s was deleted; delete the volume's pods on this worker",
                       v->record.dir);
    err = record_save_spec(&v->record, spec);
    if (err < 0)
        return err_set(why, -EIO, "cannot write to %s: %s", v->record.dir, strerror(-err));
    return volume_refresh(v, why);
}

static bool is_idle(const struct volume *v)
{
    return v->state == VOLUME_DOWN && volume_next_target(v, NULL) == NULL;
}

/*
 * A restarted kubelet stages again, with mountOptions that may have been edited. That must not fail
 * for running pods, so the new options wait for the next staging.
 */
static int stage(struct volume *v, const struct volume_request *r, struct err *why)
{
    int err = 0;

    if (v->state != VOLUME_UNSTAGED && !is_staged_at(v, r->spec.staging))
        return err_set(why, -EEXIST, "it is already staged at %s", v->spec.staging);
    if (v->state == VOLUME_UNSTAGED || is_idle(v))
        err = add_record(v, &r->spec, why);
    else if (v->spec.sharing != r->spec.sharing)
        return err_set(why, -EEXIST, "it is already staged with another access mode");
    if (err == 0)
        err = staging_mount(v, why);
    if (err < 0 && err != -ETIMEDOUT && is_idle(v))
        (void)staging_end(v, NULL);
    return err;
}

static int unstage(struct volume *v, const struct volume_request *r, struct err *why)
{
    const struct mount_entry *target = volume_next_target(v, NULL);

    if (v->state != VOLUME_UNSTAGED && !is_staged_at(v, r->spec.staging))
        return 0;
    if (target != NULL)
        return err_set(why, -EBUSY, "it is still published at %s", target->path);
    v->spec = r->spec; /* a kill may have left parts of a record without one */
    return staging_end(v, why);
}

/* Returns 1 if the request's target exists already, 0 if it may be added, or -errno. */
static int check_targets(const struct volume *v, const struct volume_request *r,
                         enum mount_role guard, struct err *why)
{
    const struct mount_entry *other = NULL;

    for (const struct mount_entry *m = NULL; (m = volume_next_target(v, m)) != NULL; other = m) {
        if (strcmp(m->path, r->target) != 0)
            continue;
        if (m->role != guard)
            return err_set(why, -EEXIST, "it is already published there with another readOnly");
        return 1;
    }
    if (other != NULL && r->is_for_one_pod)
        return err_set(why, -EBUSY, "it is ReadWriteOncePod, and in use at %s", other->path);
    return 0;
}

/* The probe keeps the kubelet and the runtime from a mount on which their own calls would hang. */
static int add_target(struct volume *v, const struct volume_request *r, enum mount_role guard,
                      struct err *why)
{
    struct statfs usage;
    int err = probe_volume(v, &usage, why);

    if (err == 0 && r->group != NO_GROUP && !r->is_read_only)
        err = fs_group_apply(v, r->group, why);
    if (err == 0)
        err = mounting_make_point(r->target, why);
    if (err < 0)
        return err;
    err = mounting_guard(r->target, guard, v->handle, why);
    if (err == 0)
        err = staging_bind(v, r->target, guard, why);
    if (err < 0)
        (void)mounting_remove_point(r->target, v->deadline_us, NULL);
    return err;
}

static int publish(struct volume *v, const struct volume_request *r, struct err *why)
{
    enum mount_role guard = r->is_read_only ? ROLE_GUARD_RO : ROLE_GUARD_RW;
    int exists, err;

    if (!is_staged_at(v, r->spec.staging))
        return err_set(why, -EBUSY, "it is not staged at %s", r->spec.staging);
    if (!r->is_read_only && r->spec.sharing != v->spec.sharing)
        return err_set(why, -EBUSY, "it is staged with another access mode");
    exists = check_targets(v, r, guard, why);
    err = exists < 0 ? exists : staging_mount(v, why);
    if (err < 0)
        return err;
    return exists ? staging_bind(v, r->target, guard, why) : add_target(v, r, guard, why);
}

static int change(struct volume *v, enum request_kind kind, const struct volume_request *r,
                  struct err *why)
{
    const struct mount_entry *top = mount_table_find(&v->mounts, path_of(r));

    if (top != NULL && !volume_owns(v, top))
        return err_set(why, -EBUSY, "something else is mounted at %s", top->path);
    if (kind == REQUEST_STAGE)
        return stage(v, r, why);
    if (kind == REQUEST_UNSTAGE)
        return unstage(v, r, why);
    if (kind == REQUEST_PUBLISH)
        return publish(v, r, why);
    assert(kind == REQUEST_UNPUBLISH);
    return mounting_remove_point(r->target, v->deadline_us, why);
}

int node_change(struct plugin *p, enum request_kind kind, const struct volume_request *r,
                struct err *why)
{
    struct volume v;
    int err = path_check_links(path_of(r), why);

    volume_init(&v, p, r->handle);
    if (err == 0)
        err = volume_lock(&v, v.deadline_us, why);
    if (err == 0)
        err = volume_refresh(&v, why);
    if (err == 0)
        err = change(&v, kind, r, why);
    volume_fini(&v);
    return err < 0 ? err_wrap(why, err, "volume %s", r->handle) : 0;
}

static int examine(const struct volume *v, const char *path, struct volume_stats *out,
                   struct err *why)
{
    const struct mount_entry *top = mount_table_find(&v->mounts, path);
    int err;

    if (!volume_owns(v, top) && !is_staged_at(v, path))
        return err_set(why, -ENOENT, "volume %s is not mounted at %s", v->handle, path);
    *out = (struct volume_stats){.condition = {"the volume is mounted"}};
    if (v->state != VOLUME_MOUNTED)
        err = volume_explain(v, -EIO, &out->condition);
    else if (top == NULL || top->device != v->device)
        err = err_set(&out->condition, -EIO, "the pod's mount has ended");
    else
        err = probe_volume(v, &out->usage, &out->condition);
    out->is_abnormal = err < 0;
    return 0;
}

int node_stats(struct plugin *p, const struct volume_request *r, struct volume_stats *out,
               struct err *why)
{
    struct volume v;
    int err;

    volume_init(&v, p, r->handle);
    err = volume_refresh(&v, why);
    if (err == 0)
        err = examine(&v, path_of(r), out, why);
    volume_fini(&v);
    return err;
}
