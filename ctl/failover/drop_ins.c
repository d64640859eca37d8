/* drop_ins.c - the text of each drop-in. docs/internals/failover.md gives the reasons for it. */
#include "ctl/failover/drop_ins.h"

#include <errno.h>
#include <glob.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "ctl/deploy/paths.h"

#define UNIT_DIR "/etc/systemd/system"
#define DROP_IN "kvfs-failover.conf"
#define LAST_DROP_IN "~kvfs-standby.conf" /* systemd applies drop-ins in the order of their bytes */
#define RUN_DIR "/run/kvfs-exclusive"     /* of packaging/systemd/kvfs-exclusive */

/* --- the text --- */

/* The first line identifies the group, so later releases must keep it. */
static void begin_text(struct buf *text, const struct failover_group *g)
{
    buf_clear(text);
    buf_addf(text, "# Written by 'kvctl failover enable' for %s\n[Unit]\n", g->mount_point);
}

/* ReadWritePaths= would move any other service into a mount namespace of its own. */
static bool has_read_only_paths(const struct unit *u)
{
    return !unit_has(u, "ProtectSystem", "no") || !unit_has(u, "ProtectHome", "no") ||
           unit_property(u, "ReadOnlyPaths").len > 0;
}

static void add_condition(struct buf *text, const struct failover_group *g)
{
    buf_addf(text, "ConditionPathExists=" RUN_DIR "/%s.active\n", g->instance);
}

static void add_member_text(struct buf *text, const struct failover_group *g, const struct unit *u)
{
    add_condition(text, g);
    buf_addf(text, "PartOf=%s\n", g->failover_unit.text);
    if (strcmp(unit_type(&u->name), "service") != 0)
        return; /* sockets and paths precede basic.target, so After= would form a cycle */
    buf_addf(text, "After=%s\n", g->failover_unit.text);
    if (!has_read_only_paths(u))
        return;
    buf_add_str(text, "[Service]\nReadWritePaths=\"-");
    for (const char *p = g->mount_point; *p != '\0'; p++) {
        if (*p == '"' || *p == '%')
            buf_u8(text, *p == '"' ? '\\' : '%');
        buf_u8(text, (uint8_t)*p);
    }
    buf_add_str(text, "\"\n");
}

/* --- the files --- */

struct drop_in {
    char dir[sizeof(UNIT_DIR) + NAME_MAX + 1], path[PATH_MAX];
};

static struct drop_in drop_in_of(const struct unit_name *unit, const char *name)
{
    struct drop_in d;

    (void)snprintf(d.dir, sizeof(d.dir), UNIT_DIR "/%s.d", unit->text);
    (void)snprintf(d.path, sizeof(d.path), "%s/%s", d.dir, name);
    return d;
}

/* Returns 0 if the file is this group's, -EEXIST if it is not, or an error such as -ENOENT. */
static int check_owner(const char *path, const struct failover_group *g, struct err *err)
{
    struct buf text = {0}, start = {0};
    struct stat st;
    int rc = path_read(path, &text, &st, err);

    begin_text(&start, g);
    if (rc == 0)
        rc = start.err;
    if (rc == 0 && !span_has_prefix(buf_span(&text), buf_span(&start)))
        rc = err_set(err, -EEXIST, "%s binds its unit to another mount", path);
    buf_fini(&start);
    buf_fini(&text);
    return rc;
}

static int plan_file(struct setup *s, const struct failover_group *g, const struct unit_name *unit,
                     const struct buf *text, struct err *err)
{
    struct drop_in d = drop_in_of(unit, DROP_IN);
    int rc = check_owner(d.path, g, err);

    if (rc == -ENOENT)
        rc = access(d.dir, F_OK) == 0 ? 0 : setup_add(s, SETUP_MKDIR, d.dir);
    return rc < 0 ? rc : setup_add_file(s, d.path, text, 0644, 0, err);
}

static int plan_files(struct setup *s, const struct failover_group *g, struct err *err)
{
    struct buf text = {0};
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < g->n_members; i++) {
        begin_text(&text, g);
        add_member_text(&text, g, &g->members[i].unit);
        rc = plan_file(s, g, &g->members[i].unit.name, &text, err);
    }
    begin_text(&text, g);
    for (unsigned i = 0; i < g->n_members; i++)
        if (g->members[i].is_started)
            buf_addf(&text, "Wants=%s\n", g->members[i].unit.name.text);
    if (rc == 0)
        rc = plan_file(s, g, &g->failover_unit, &text, err);
    begin_text(&text, g);
    buf_addf(&text, "Upholds=%s\n", g->failover_unit.text);
    if (rc == 0)
        rc = plan_file(s, g, &g->mount_unit, &text, err);
    buf_fini(&text);
    return rc;
}

static bool is_drop_in_of(const char *path, const struct unit_name *unit)
{
    return strcmp(path, drop_in_of(unit, strrchr(path, '/') + 1).path) == 0;
}

static bool is_wanted(const char *path, const struct failover_group *g)
{
    for (unsigned i = 0; i < g->n_members; i++)
        if (is_drop_in_of(path, &g->members[i].unit.name))
            return true;
    return g->n_members > 0 &&
           (is_drop_in_of(path, &g->mount_unit) || is_drop_in_of(path, &g->failover_unit));
}

static int plan_removals(struct setup *s, const struct failover_group *g, const char *pattern)
{
    glob_t found = {0};
    int rc = glob(pattern, 0, NULL, &found) == GLOB_NOSPACE ? -ENOMEM : 0;

    for (size_t i = 0; rc == 0 && i < found.gl_pathc; i++) {
        const char *path = found.gl_pathv[i];

        if (!is_wanted(path, g) && check_owner(path, g, NULL) == 0)
            rc = setup_add(s, SETUP_REMOVE_DROP_IN, path);
    }
    globfree(&found);
    return rc;
}

int drop_ins_plan(struct setup *s, const struct failover_group *g, struct err *err)
{
    int rc = g->n_members > 0 ? plan_files(s, g, err) : 0;

    if (rc == 0)
        rc = plan_removals(s, g, UNIT_DIR "/*.d/" LAST_DROP_IN);
    return rc < 0 ? rc : plan_removals(s, g, UNIT_DIR "/*.d/" DROP_IN);
}

int drop_ins_plan_last(struct setup *s, const struct failover_group *g, struct err *err)
{
    struct buf text = {0};
    int rc = 0;

    begin_text(&text, g);
    add_condition(&text, g);
    for (unsigned i = 0; rc == 0 && i < g->n_members; i++) {
        struct drop_in d = drop_in_of(&g->members[i].unit.name, LAST_DROP_IN);

        rc = setup_add_file(s, d.path, &text, 0644, 0, err);
    }
    buf_fini(&text);
    return rc;
}
