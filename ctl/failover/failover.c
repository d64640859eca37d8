/* failover.c - kvctl failover enable and disable: check this machine, and plan its changes. */
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ctl/base/output.h"
#include "ctl/deploy/mount_point.h"
#include "ctl/base/program.h"
#include "ctl/failover/drop_ins.h"
#include "ctl/failover/mount_options.h"

struct request {
    struct ctl *ctl;
    struct failover_group group;
    const struct mount_options *options; /* NULL for disable */
    struct unit mount;                   /* kvfs-exclusive@ */
    struct setup setup;
};

typedef int plan_fn(struct request *r, struct setup *s, struct err *err);

static int plan_drop_ins(struct request *r, struct setup *s, struct err *err)
{
    return drop_ins_plan(s, &r->group, FORMER_DROP_INS_MOVE, err);
}

static int plan_files(struct request *r, struct setup *s, struct err *err)
{
    int rc = mount_options_plan(s, r->group.instance, r->options, err);

    return rc < 0 ? rc : plan_drop_ins(r, s, err);
}

/* As plan_files(), but has steps only if a setting changes. */
static int plan_settings(struct request *r, struct setup *s, struct err *err)
{
    int rc = mount_options_plan(s, r->group.instance, r->options, err);

    return rc < 0 ? rc : drop_ins_plan(s, &r->group, FORMER_DROP_INS_STAY, err);
}

/* Returns 1 if the plan would have steps, 0 if not, or -errno. */
static int has_steps(struct request *r, plan_fn *plan, struct err *err)
{
    struct setup trial = {0};
    int rc = plan(r, &trial, err);

    if (rc == 0)
        rc = !setup_is_empty(&trial);
    setup_fini(&trial);
    return rc;
}

/* --- enable --- */

/* A service is never stopped here: it may write files as it stops, which the mount would hide. */
static int check_idle(const struct request *r, struct err *err)
{
    const struct failover_group *g = &r->group;

    if (!unit_is_stopped(&r->mount) && !unit_has(&r->mount, "ActiveState", "activating"))
        return err_set(err, -EBUSY,
                       "this machine is the active one; first run: systemctl stop '%s'",
                       g->mount_unit.text);
    for (unsigned i = 0; i < g->n_members; i++) {
        const struct unit *u = &g->members[i].unit;

        if (unit_has(u, "BindsTo", g->mount_unit.text) ||
            unit_has(&r->mount, "Upholds", u->name.text))
            return err_set(err, -EEXIST,
                           "hand-written drop-ins bind %s to %s; remove their BindsTo=, After= and "
                           "Upholds=, and run 'systemctl daemon-reload'",
                           u->name.text, g->mount_unit.text);
        if (!unit_is_stopped(u))
            return err_set(err, -EBUSY, "%s is running; stop it first", u->name.text);
    }
    return 0;
}

/* A standby is stopped first, so that it cannot take over with half of the new settings. */
static int plan_change(struct request *r, struct setup *s, struct err *err)
{
    int rc = check_idle(r, err);

    if (rc == 0 && !unit_is_stopped(&r->mount))
        rc = setup_add(s, SETUP_STOP, r->group.mount_unit.text);
    if (rc == 0)
        rc = mount_point_plan_directory(s, r->group.mount_point, err);
    if (rc == 0)
        rc = mount_options_try(r->options, r->ctl, err);
    return rc < 0 ? rc : plan_files(r, s, err);
}

static int plan_enable(struct request *r, struct setup *s, struct err *err)
{
    const char *standby = r->group.standby_unit.text;
    bool starts;
    int rc = 0;

    for (unsigned i = 1; rc == 0 && i < r->ctl->n_operands; i++)
        rc = group_add(&r->group, r->ctl->operands[i], err);
    if (rc == 0)
        rc = has_steps(r, plan_settings, err);
    if (rc < 0)
        return rc;
    starts = rc > 0 || unit_is_stopped(&r->mount);
    rc = starts ? plan_change(r, s, err) : plan_drop_ins(r, s, err);
    if (rc == 0 && (starts || !setup_is_empty(s)))
        rc = setup_add(s, SETUP_RELOAD, "systemd");
    if (rc == 0 && !systemctl("is-enabled", standby))
        rc = setup_add(s, SETUP_ENABLE, standby);
    return rc == 0 && starts ? setup_add(s, SETUP_START, standby) : rc;
}

/* --- disable --- */

/* The drop-ins go last, so that an interrupted command can be repeated. */
static int plan_disable(struct request *r, struct setup *s, struct err *err)
{
    const struct failover_group *g = &r->group;
    int rc = has_steps(r, plan_drop_ins, err);

    if (rc < 0)
        return rc;
    if (rc == 0 && !unit_has(&r->mount, "Upholds", g->failover_unit.text)) {
        output_warn("'kvctl failover enable' has bound no units to %s", g->mount_point);
        if (!unit_is_stopped(&r->mount))
            return err_set(err, -EINVAL, "%s was set up by hand", g->mount_unit.text);
        return 0;
    }
    if (setup_add(s, SETUP_DISABLE, g->standby_unit.text) < 0 ||
        setup_add(s, SETUP_STOP, g->standby_unit.text) < 0 ||
        setup_add(s, SETUP_STOP, g->mount_unit.text) < 0 ||
        setup_add(s, SETUP_UNPROTECT, g->mount_point) < 0)
        return -ENOMEM;
    rc = plan_files(r, s, err);
    return rc < 0 ? rc : setup_add(s, SETUP_RELOAD, "systemd");
}

/* --- the commands --- */

static int inspect_machine(struct request *r, struct err *err)
{
    if (geteuid() != 0)
        return err_set(err, -EACCES, "%s must run as root", r->ctl->command->name);
    if (!systemctl("cat", "kvfs-failover@.service"))
        return err_set(err, -ENOENT, "failover needs systemd, and the units of the kvfs package");
    return unit_load(&r->mount, r->group.mount_unit.text, err);
}

static int run(struct ctl *ctl, const struct mount_options *options, plan_fn *plan, struct err *err)
{
    struct request r = {.ctl = ctl, .options = options};
    int rc;

    if (group_init(&r.group, ctl->operands[0], err) < 0)
        return err_wrap(err, EXIT_USAGE, "%.200s", ctl->operands[0]);
    umask(022); /* the service must be able to enter new directories */
    rc = inspect_machine(&r, err);
    if (rc == 0)
        rc = plan(&r, &r.setup, err);
    if (rc == 0)
        rc = setup_run(&r.setup, ctl_option(ctl, "dry-run") != NULL, ctl->json, err);
    else
        err_wrap(err, rc, "nothing was changed");
    if (rc == 0 && !ctl->json)
        setup_print_if_empty(&r.setup);
    setup_fini(&r.setup);
    unit_fini(&r.mount);
    group_fini(&r.group);
    return rc;
}

static int run_enable(struct ctl *ctl, struct err *err)
{
    static struct mount_options options; /* ctl borrows the token's path until ctl_close() */
    const char *list = ctl_option(ctl, "options");
    int rc = mount_options_parse(list != NULL ? list : "", &options, err);

    if (rc == -EINVAL)
        return err_wrap(err, EXIT_USAGE, "--options");
    return rc < 0 ? rc : run(ctl, &options, plan_enable, err);
}

static int run_disable(struct ctl *ctl, struct err *err)
{
    return run(ctl, NULL, plan_disable, err);
}

const struct command failover_enable_command = {
    .name = "failover enable",
    .operands = "DIR UNIT...",
    .summary = "Put systemd services under failover.",
    .details = "Run it on each machine that may run the units. The machine that holds their tree "
               "mounts it on DIR and starts them, and the others stand by. DIR must be empty, and "
               "the units stopped. Repeat the command to replace the units or the options.",
    .example = "/srv/redis redis-server --options subdir=redis",
    .manual = "#failover",
    .n_operands_min = 2,
    .n_operands_max = 1 + GROUP_MEMBERS_MAX,
    .options = {{.name = "options",
                 .value = "LIST",
                 .help = "Mount options, separated by commas. `subdir=PATH` is required.",
                 .details = "`token_file` defaults to `/etc/kvfs/mount.token`."},
                {.name = "dry-run", .help = "Print the changes without making them."}},
    .run = run_enable,
};

const struct command failover_disable_command = {
    .name = "failover disable",
    .operands = "DIR",
    .summary = "Take this machine out of a failover.",
    .details = "Stops the units and the mount, so that a standby takes over, and undoes 'kvctl "
               "failover enable'. The data stays in the cluster. A unit that is enabled starts "
               "again at the next boot, without that data.",
    .example = "/srv/redis",
    .manual = "#failover",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .options = {{.name = "dry-run", .help = "Print the changes without making them."}},
    .run = run_disable,
};
