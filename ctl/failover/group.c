/* group.c - names a mount's units, and finds all units that belong to a service. */
#include "ctl/failover/group.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/json.h"
#include "common/base/text.h"
#include "ctl/deploy/mount_point.h"

static struct unit_name instance_of(const char *template, const struct failover_group *g)
{
    struct unit_name name;

    (void)snprintf(name.text, sizeof(name.text), "%.20s@%s.service", template, g->instance);
    return name;
}

int group_init(struct failover_group *g, const char *mount_point, struct err *err)
{
    struct buf instance = {0};
    int rc;

    *g = (struct failover_group){0};
    rc = mount_point_parse(mount_point, g->mount_point, err);
    if (rc < 0)
        return rc;
    if (strchr(mount_point, '$') != NULL)
        return err_set(err, -EINVAL, "the path has a $, which systemd would expand");
    if (!json_is_utf8(span_str(mount_point)))
        return err_set(err, -EINVAL, "the path is not UTF-8");
    unit_name_escape(g->mount_point, &instance);
    rc = instance.err;
    if (instance.len > sizeof(g->instance))
        rc = err_set(err, -EINVAL, "the path is too long for the name of a unit");
    if (rc == 0)
        memcpy(g->instance, instance.data, instance.len);
    buf_fini(&instance);
    g->mount_unit = instance_of("kvfs-exclusive", g);
    g->standby_unit = instance_of("kvfs-standby", g);
    g->failover_unit = instance_of("kvfs-failover", g);
    return rc;
}

void group_fini(struct failover_group *g)
{
    for (unsigned i = 0; i < g->n_members; i++)
        unit_fini(&g->members[i].unit);
}

static int check_unit(const struct unit *u, struct err *err)
{
    struct span state = unit_property(u, "LoadState");
    const char *name = u->name.text;

    if (text_is(state, "not-found"))
        return err_set(err, -ENOENT, "there is no unit %s", name);
    if (!text_is(state, "loaded"))
        return err_set(err, -EINVAL, "systemd cannot load %s: %.*s", name, (int)state.len,
                       state.data);
    if (!text_lists("service socket timer path", ' ', unit_type(&u->name)))
        return err_set(err, -EINVAL, "%s is not a service, socket, timer or path unit", name);
    if (text_lists("kvnode@* kvfs-exclusive@* kvfs-standby@* kvfs-failover@*", ' ', name))
        return err_set(err, -EINVAL, "%s is a part of kvfs, and cannot fail over", name);
    return 0;
}

/* Takes *u and leaves {0}, unless the unit is a member already. */
static int insert(struct failover_group *g, struct unit *u, bool is_started, struct err *err)
{
    for (unsigned i = 0; i < g->n_members; i++) {
        if (strcmp(g->members[i].unit.name.text, u->name.text) == 0) {
            g->members[i].is_started |= is_started;
            return 0;
        }
    }
    if (g->n_members == GROUP_MEMBERS_MAX)
        return err_set(err, -E2BIG, "at most %u units can fail over together", GROUP_MEMBERS_MAX);
    g->members[g->n_members++] = (struct group_member){*u, is_started};
    *u = (struct unit){0};
    return 0;
}

enum start_rule { START_ALWAYS, START_IF_ENABLED };

static int add_unit(struct failover_group *g, struct span text, enum start_rule rule,
                    struct err *err)
{
    struct unit_name name;
    struct unit u = {0};
    int rc = unit_name_parse(text, &name, err);

    if (rc == 0 && strstr(name.text, "@.") == unit_type(&name) - 2)
        rc = err_set(err, -EINVAL, "%s is a template; name one of its instances", name.text);
    if (rc == 0)
        rc = unit_load(&u, name.text, err);
    if (rc == 0)
        rc = check_unit(&u, err);
    if (rc == 0) {
        struct span wanted_by = unit_property(&u, "WantedBy");
        bool is_enabled = wanted_by.len > 0 && !text_is(wanted_by, g->failover_unit.text);

        rc = insert(g, &u, rule == START_ALWAYS || is_enabled, err);
    }
    unit_fini(&u);
    return rc;
}

/* With Accept=yes, NAME.socket starts an instance of NAME@.service for each connection. */
static int add_template_of(struct failover_group *g, const struct unit_name *socket,
                           struct err *err)
{
    const char *at = strchr(socket->text, '@');
    int len = (int)((at != NULL ? at : unit_type(socket) - 1) - socket->text), rc;
    char instance[2 * NAME_MAX];
    struct unit u = {0};

    /* systemd loads only instances. */
    (void)snprintf(instance, sizeof(instance), "%.*s@any.service", len, socket->text);
    rc = unit_load(&u, instance, err);
    (void)snprintf(u.name.text, sizeof(u.name.text), "%.*s@.service", len, socket->text);
    if (rc == 0)
        rc = check_unit(&u, err);
    if (rc == 0)
        rc = insert(g, &u, false, err);
    unit_fini(&u);
    return rc;
}

static int add_relatives(struct failover_group *g, const struct unit *u, struct err *err)
{
    bool is_service = strcmp(unit_type(&u->name), "service") == 0;
    struct span rest = unit_property(u, is_service ? "TriggeredBy" : "Triggers");
    int rc = 0;

    if (unit_has(u, "Accept", "yes"))
        return add_template_of(g, &u->name, err);
    while (rc == 0 && rest.len > 0)
        rc = add_unit(g, text_until(&rest, ' '), START_IF_ENABLED, err);
    return rc;
}

int group_add(struct failover_group *g, const char *name, struct err *err)
{
    unsigned next = g->n_members;
    int rc = add_unit(g, span_str(name), START_ALWAYS, err);

    while (rc == 0 && next < g->n_members)
        rc = add_relatives(g, &g->members[next++].unit, err);
    return rc;
}
