/* node_unit.c - checks that a node belongs on this machine, and plans its start. */
#include "ctl/deploy/node_unit.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/text.h"
#include "common/io/binding.h"
#include "ctl/deploy/node_check.h"
#include "ctl/deploy/paths.h"
#include "ctl/base/program.h"

/* kvnode also accepts one dash, and abbreviations. A false match only skips a check. */
bool node_unit_mentions_listen(struct span text)
{
    while (text.len > 0) {
        struct span line = text_trim(text_until(&text, '\n'));

        for (size_t i = 1; i < line.len && line.data[0] != '#'; i++)
            if (strchr("-=\"' \t", line.data[i - 1]) != NULL &&
                span_has_prefix(text_from(line, i), span_str("-l")))
                return true;
    }
    return false;
}

static bool file_mentions_listen(struct span name)
{
    struct buf text = {0};
    char path[PATH_MAX];
    bool found;

    (void)snprintf(path, sizeof(path), "%.*s", (int)name.len, name.data);
    found = text_file_read(path, 0, &text, NULL) == 0 && node_unit_mentions_listen(buf_span(&text));
    buf_fini(&text);
    return found;
}

/* True if the unit binds another address than the node's, or may itself be what has the port. */
static bool is_exempt_from_binding(const char *unit, int bind_error)
{
    const char *argv[] = {
        "systemctl", "show",
        "--property=Environment,EnvironmentFiles,ExecStart,MainPID,NetworkNamespacePath", unit,
        NULL};
    struct buf properties = {0};
    bool is_exempt = false;

    (void)program_capture(argv, STDOUT_FILENO, &properties, NULL);
    for (struct span rest = buf_span(&properties); rest.len > 0 && !is_exempt;) {
        struct span value = text_until(&rest, '\n'), name = text_until(&value, '=');

        if (text_is(name, "EnvironmentFiles"))
            is_exempt = file_mentions_listen(text_until(&value, ' '));
        else if (text_is(name, "MainPID"))
            is_exempt = bind_error == -EADDRINUSE && !text_is(value, "0");
        else if (text_is(name, "NetworkNamespacePath"))
            is_exempt = value.len > 0;
        else
            is_exempt = node_unit_mentions_listen(value);
    }
    buf_fini(&properties);
    return is_exempt;
}

static int close_socket(void *arg, int fd)
{
    (void)arg;
    close(fd);
    return 0;
}

/* Binds the address as the node will. */
static int check_address(const struct bundle *b, const char *unit, struct err *err)
{
    struct binding binding = {.take = close_socket};
    char *host = NULL;
    struct err why;
    int rc = config_split_addr(b->addr, &host, &binding.port, err);

    if (rc < 0)
        return rc;
    binding.host = host;
    rc = binding_open(&binding, &why);
    free(host);
    if (rc == 0 || is_exempt_from_binding(unit, rc))
        return 0;
    if (rc == -EADDRINUSE)
        return err_set(err, rc,
                       "node %s %s. Stop the program that has this port; 'ss -ltnp' names it",
                       b->name, why.msg);
    return err_set(err, -EADDRNOTAVAIL,
                   "node %s %s. Is this the right machine? If it is behind NAT, first write "
                   "'KVNODE_OPTIONS=--listen 0.0.0.0:%u' to " INSTALL_DIR "/%s.env",
                   b->name, why.msg, binding.port, b->name);
}

static bool has_certificate(const struct bundle *b)
{
    char path[PATH_MAX];

    (void)snprintf(path, sizeof(path), INSTALL_DIR "/%s",
                   bundle_file_name(b, BUNDLE_CERTIFICATE).text);
    return access(path, F_OK) == 0;
}

int node_unit_prepare(struct setup *s, const struct bundle *b, struct node_unit *out,
                      struct err *err)
{
    int rc;

    (void)snprintf(out->name, sizeof(out->name), "kvnode@%s.service", b->name);
    out->is_new = !has_certificate(b);
    out->state = systemctl("is-active", out->name) ? NODE_UNIT_ACTIVE : NODE_UNIT_INACTIVE;
    if (out->state == NODE_UNIT_INACTIVE)
        return check_address(b, out->name, err);
    if (!out->is_new)
        return node_unit_joins(b) ? check_address(b, out->name, err) : 0;
    /* The files of a running node were moved away, so only the node can tell its cluster. */
    rc = node_check_is_member(b, err);
    if (rc != 0)
        return rc < 0 ? rc : 0;
    /* It stops first, or it would reload the new credentials and then pass for a member. */
    out->state = NODE_UNIT_FOREIGN;
    rc = check_address(b, out->name, err);
    return rc < 0 ? rc : setup_add(s, SETUP_STOP, out->name);
}

bool node_unit_joins(const struct bundle *b)
{
    return b->addr != NULL && config_find(b->cfg, b->name) < 0;
}

/* kvnode@.service reads ID.join. *has_moved: the node waits to join at another address. */
static int plan_join(struct setup *s, const struct bundle *b, bool *has_moved, struct err *err)
{
    struct buf old = {0}, text = {0};
    char path[PATH_MAX];
    struct stat st;
    int rc;

    (void)snprintf(path, sizeof(path), INSTALL_DIR "/%s.join", b->name);
    rc = path_read(path, &old, &st, err);
    if (node_unit_joins(b)) {
        buf_addf(&text, "KVNODE_JOIN=--join %s\n", b->addr);
        *has_moved = rc == 0 && !span_eq(buf_span(&old), buf_span(&text));
        rc = setup_add_file(s, path, &text, 0644, 0, err);
    } else if (rc == 0) {
        rc = setup_add(s, SETUP_REMOVE, path);
    }
    buf_fini(&text);
    buf_fini(&old);
    return rc == -ENOENT ? 0 : rc;
}

/* A member is never restarted: that could cost the quorum, and it reloads its credentials. */
int node_unit_plan(struct setup *s, const struct bundle *b, const struct node_unit *unit,
                   struct err *err)
{
    bool has_moved = false;
    int rc = plan_join(s, b, &has_moved, err);

    if (rc == 0 && !systemctl("is-enabled", unit->name))
        rc = setup_add(s, SETUP_ENABLE, unit->name);
    if (rc == 0 && (has_moved || unit->state != NODE_UNIT_ACTIVE))
        rc = setup_add(s, has_moved ? SETUP_RESTART : SETUP_START, unit->name);
    return rc;
}
