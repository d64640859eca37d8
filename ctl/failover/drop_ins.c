/* drop_ins.c - the text of each drop-in. docs/internals/failover.md gives the reasons for it. */
#include "ctl/failover/drop_ins.h"

#include <errno.h>
#include <glob.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "ctl/deploy/paths.h"

#define RUN_DIR "/run/kvfs-exclusive" /* of packaging/systemd/kvfs-exclusive */
#define UNIT_DIR "/etc/systemd/system"
#define ATTACHED_DIR UNIT_DIR ".attached" /* systemctl revert leaves it alone */

/* Where a drop-in lies. packaging/systemd/kvfs-move-failovers has the same paths. */
enum place { PLACE_FORMER_CONDITION, PLACE_FORMER, PLACE_CURRENT, N_PLACES };

static const struct {
    const char *dir, *name;
} places[N_PLACES] = {
    [PLACE_FORMER_CONDITION] = {UNIT_DIR, "~kvfs-standby.conf"}, /* of 0.7.0 */
    [PLACE_FORMER] = {UNIT_DIR, "kvfs-failover.conf"},           /* of 0.6.0 and 0.7.0 */
    [PLACE_CURRENT] = {ATTACHED_DIR, "~kvfs-failover.conf"},     /* sorts after all others */
};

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

static void add_member_text(struct buf *text, const struct failover_group *g, const struct unit *u)
{
    buf_addf(text, "ConditionPathExists=" RUN_DIR "/%s.active\n", g->instance);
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

struct plan {
    struct setup *setup;
    const struct failover_group *group;
    enum former_drop_ins former;
};

struct drop_in {
    char dir[sizeof(ATTACHED_DIR) + NAME_MAX + 1], path[PATH_MAX];
};

static struct drop_in drop_in_of(const struct unit_name *unit, enum place place)
{
    struct drop_in d;

    (void)snprintf(d.dir, sizeof(d.dir), "%s/%s.d", places[place].dir, unit->text);
    (void)snprintf(d.path, sizeof(d.path), "%s/%s", d.dir, places[place].name);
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

static int plan_file(const struct plan *p, const struct unit_name *unit, const struct buf *text,
                     struct err *err)
{
    struct drop_in d = drop_in_of(unit, PLACE_FORMER);
    int rc = check_owner(d.path, p->group, err);

    if (rc == -ENOENT || (rc == 0 && p->former == FORMER_DROP_INS_MOVE)) {
        d = drop_in_of(unit, PLACE_CURRENT);
        rc = check_owner(d.path, p->group, err);
    }
    if (rc == -ENOENT)
        rc = access(d.dir, F_OK) == 0 ? 0 : setup_add(p->setup, SETUP_MKDIR, d.dir);
    return rc < 0 ? rc : setup_add_file(p->setup, d.path, text, 0644, 0, err);
}

static int plan_files(const struct plan *p, struct err *err)
{
    const struct failover_group *g = p->group;
    struct buf text = {0};
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < g->n_members; i++) {
        begin_text(&text, g);
        add_member_text(&text, g, &g->members[i].unit);
        rc = plan_file(p, &g->members[i].unit.name, &text, err);
    }
    begin_text(&text, g);
    for (unsigned i = 0; i < g->n_members; i++)
        if (g->members[i].is_started)
            buf_addf(&text, "Wants=%s\n", g->members[i].unit.name.text);
    if (rc == 0)
        rc = plan_file(p, &g->failover_unit, &text, err);
    begin_text(&text, g);
    buf_addf(&text, "Upholds=%s\n", g->failover_unit.text);
    if (rc == 0)
        rc = plan_file(p, &g->mount_unit, &text, err);
    buf_fini(&text);
    return rc;
}

static bool is_drop_in_of(const char *path, enum place place, const struct unit_name *unit)
{
    return strcmp(path, drop_in_of(unit, place).path) == 0;
}

static bool is_wanted(const struct plan *p, const char *path, enum place place)
{
    const struct failover_group *g = p->group;

    if (g->n_members == 0 || (place != PLACE_CURRENT && p->former == FORMER_DROP_INS_MOVE))
        return false;
    for (unsigned i = 0; i < g->n_members; i++)
        if (is_drop_in_of(path, place, &g->members[i].unit.name))
            return true;
    return is_drop_in_of(path, place, &g->mount_unit) ||
           is_drop_in_of(path, place, &g->failover_unit);
}

static int plan_removals(const struct plan *p, enum place place)
{
    struct drop_in pattern = drop_in_of(&(struct unit_name){"*"}, place);
    glob_t found = {0};
    int rc = glob(pattern.path, 0, NULL, &found) == GLOB_NOSPACE ? -ENOMEM : 0;

    for (size_t i = 0; rc == 0 && i < found.gl_pathc; i++) {
        const char *path = found.gl_pathv[i];

        if (!is_wanted(p, path, place) && check_owner(path, p->group, NULL) == 0)
            rc = setup_add(p->setup, SETUP_REMOVE_DROP_IN, path);
    }
    globfree(&found);
    return rc;
}

int drop_ins_plan(struct setup *s, const struct failover_group *g, enum former_drop_ins former,
                  struct err *err)
{
    const struct plan p = {s, g, former};
    int rc = g->n_members > 0 ? plan_files(&p, err) : 0;

    for (enum place place = 0; rc == 0 && place < N_PLACES; place++)
        rc = plan_removals(&p, place);
    return rc;
}
