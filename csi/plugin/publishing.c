/* publishing.c - a new pod takes the volume, but a known one only gets back what it has had. */
#include "csi/plugin/publishing.h"

#include <errno.h>
#include <string.h>

#include "csi/host/mounting.h"
#include "csi/plugin/admission.h"
#include "csi/plugin/fs_group.h"
#include "csi/plugin/heartbeat.h"
#include "csi/plugin/loss.h"
#include "csi/plugin/probe.h"
#include "csi/plugin/staging.h"

static int check_admitted(struct volume *v, const char *target, struct err *why)
{
    int err = admission_review(v, why);

    return err < 0 ? err : admission_check(v, target, why);
}

/*
 * The kubelet has one back-off for all pods of a volume, so endless refusals of a barred pod would
 * starve the others. One refusal gives the pod its event, and its dead mount then keeps it out.
 * On a bare guard a container could start, so there the refusals go on.
 */
static bool must_refuse_barred(const struct volume *v, const char *target)
{
    const struct mount_entry *top = mount_table_find(&v->mounts, target);
    bool is_dead = volume_owns(v, top) && top->role == ROLE_VOLUME && top->device != v->device;

    return admission_report_once(v, target) || !is_dead;
}

/* A restarted kubelet publishes again, also for a pod that has been replaced. */
static int restore_target(struct volume *v, const char *target, enum mount_role guard,
                          struct err *why)
{
    int err = check_admitted(v, target, why);

    if (err == 0)
        err = staging_mount(v, why);
    if (err == 0)
        err = admission_review(v, why);
    if (admission_check(v, target, why) < 0)
        return must_refuse_barred(v, target) ? -EBUSY : 0;
    return err < 0 ? err : staging_bind(v, target, guard, why);
}

/* The probe keeps the kubelet and the runtime from a mount on which their own calls would hang. */
static int mount_and_probe(struct volume *v, struct err *why)
{
    struct statfs usage;
    int err = staging_mount(v, why);

    return err < 0 ? err : probe_volume(v, &usage, why);
}

/* The old pods do not get the new mount, because the directory may be only partly restored. */
static int replace_empty_mount(struct volume *v, struct err *why)
{
    int err = admission_bar_all(v, PROBE_REMOVED, why);

    if (err == 0)
        err = staging_abort(v, why);
    return err < 0 ? err : mount_and_probe(v, why);
}

static int prepare(struct volume *v, const struct volume_request *r, struct err *why)
{
    int err = mount_and_probe(v, why);

    if (err == -ESTALE)
        err = replace_empty_mount(v, why);
    if (err == 0)
        err = admission_take(v, why);
    if (err == 0 && !r->is_read_only)
        err = loss_expect_flush(v, why);
    if (err < 0)
        return err;
    heartbeat_send(v);
    return r->group != NO_GROUP && !r->is_read_only ? fs_group_apply(v, r->group, why) : 0;
}

static int add_target(struct volume *v, const struct volume_request *r, enum mount_role guard,
                      struct err *why)
{
    int err = prepare(v, r, why);

    volume_postpone_end(v);
    admission_forget(v, r->target); /* a kill may have ended an unpublish halfway */
    if (err == 0)
        err = mounting_make_point(r->target, why);
    if (err < 0)
        return err;
    err = mounting_guard(r->target, guard, v->name.text, why);
    if (err == 0)
        err = staging_bind(v, r->target, guard, why);
    if (err < 0)
        (void)mounting_remove_point(r->target, v->deadline_us, NULL);
    return err;
}

int publishing_add(struct volume *v, const struct volume_request *r, struct err *why)
{
    enum mount_role guard = r->is_read_only ? ROLE_GUARD_RO : ROLE_GUARD_RW;
    const struct mount_entry *m = NULL;

    while ((m = volume_next_target(v, m)) != NULL && strcmp(m->path, r->target) != 0)
        continue;
    if (m != NULL && m->role != guard)
        return err_set(why, -EEXIST, "it is already published there with another readOnly");
    if (m != NULL)
        return restore_target(v, r->target, guard, why);
    if (r->is_for_one_pod && (m = admission_next_target(v, NULL)) != NULL)
        return err_set(why, -EBUSY, "it is ReadWriteOncePod, and in use at %s", m->path);
    return add_target(v, r, guard, why);
}
