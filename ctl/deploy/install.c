/* install.c - kvctl install: sets this machine up from a bundle, and checks the result. */
#include <grp.h>
#include <unistd.h>

#include "ctl/base/connection.h"
#include "ctl/base/output.h"
#include "ctl/deploy/bundle_format.h"
#include "ctl/deploy/mount_check.h"
#include "ctl/deploy/mount_point.h"
#include "ctl/deploy/node_check.h"
#include "ctl/deploy/node_unit.h"
#include "ctl/deploy/paths.h"
#include "ctl/base/program.h"

#define NODE_GROUP "kvfs"
#define CSI_UNIT "kvfs-csi-plugin.service"
#define OTHER_CLUSTER_ADVICE                                                                       \
    "If this is the right machine, first move " INSTALL_DIR " away; " START_OVER_ADVICE

static const mode_t modes[N_BUNDLE_FILES] = {
    [BUNDLE_CA] = 0644,     [BUNDLE_NODE_TOKEN] = 0640,  [BUNDLE_CERTIFICATE] = 0644,
    [BUNDLE_KEY] = 0640,    [BUNDLE_MOUNT_TOKEN] = 0600, [BUNDLE_CSI_TOKEN] = 0600,
    [BUNDLE_CONFIG] = 0644,
};

static int read_bundle(struct bundle *b, struct err *err)
{
    struct buf text = {0};
    int rc = text_file_read_fd(STDIN_FILENO, "standard input", &text, err);

    if (rc == 0)
        rc = bundle_decode(buf_span(&text), b, err);
    if (rc == 0)
        rc = bundle_check(b, err);
    buf_fini(&text);
    if (rc < 0)
        err_wrap(err, rc, "invalid bundle");
    return rc;
}

/* --- what is installed ------------------------------------------------------------------------ */

static bool have_common_ca(const struct certificates *a, const struct certificates *b)
{
    for (unsigned i = 0; i < a->n; i++)
        for (unsigned k = 0; k < b->n; k++)
            if (gnutls_x509_crt_equals(a->list[i], b->list[k]))
                return true;
    return false;
}

static int check_cas(const struct bundle *b, const char *path, struct err *err)
{
    struct certificates cas = {0};
    struct buf text = {0};
    struct stat st;
    int rc = path_read(path, &text, &st, err);

    if (rc == 0)
        rc = certificates_parse(path, &text, &cas, err);
    if (rc == 0 && !have_common_ca(&cas, &b->cas))
        rc = err_set(err, -EINVAL, "the bundle shares no CA with %s. " OTHER_CLUSTER_ADVICE, path);
    certificates_fini(&cas);
    buf_fini(&text);
    return rc;
}

/* A copy of a cluster has the original's CA, but another id. */
static int check_config(const struct bundle *b, const struct config *installed, struct err *err)
{
    uint64_t id = b->cfg->cluster_id;

    if (installed->tls.ca_file == NULL)
        return err_set(err, -EINVAL, "%s names no CA. " OTHER_CLUSTER_ADVICE, installed->path);
    if (id != 0 && installed->cluster_id != 0 && id != installed->cluster_id)
        return err_set(err, -EINVAL, "%s has another cluster_id. " OTHER_CLUSTER_ADVICE,
                       installed->path);
    return check_cas(b, installed->tls.ca_file, err);
}

/* If cluster.json is missing or damaged, ca.pem decides. A new machine has neither. */
static int check_same_cluster(const struct bundle *b, struct err *err)
{
    struct config *installed = NULL;
    struct buf text = {0};
    struct stat st;
    int rc = path_read(b->cfg->path, &text, &st, err);
    bool has_config = rc != -ENOENT;

    if (rc == 0 && text.len > 0 &&
        config_parse(b->cfg->path, buf_span(&text), &installed, NULL) == 0)
        rc = check_config(b, installed, err);
    else if (rc == 0 || !has_config)
        rc = check_cas(b, b->cfg->tls.ca_file, err);
    config_free(installed);
    buf_fini(&text);
    return rc == -ENOENT && !has_config ? 0 : rc;
}

/* --- the plan --------------------------------------------------------------------------------- */

/* Whoever else could write there could swap a file for a symlink after it has been checked. */
static int plan_directory(struct setup *s, struct err *err)
{
    int fd = path_open_directory(INSTALL_DIR, MISSING_FAILS, err), rc = 0;
    struct stat st;

    if (fd < 0)
        return fd == -ENOENT ? setup_add(s, SETUP_MKDIR, INSTALL_DIR) : fd;
    if (fstat(fd, &st) < 0)
        rc = path_error(INSTALL_DIR, err);
    else if (st.st_uid != 0 || (st.st_mode & (S_IWGRP | S_IWOTH)))
        rc = err_set(err, -EPERM, INSTALL_DIR " must be writable only by root");
    close(fd);
    return rc;
}

/* Only --mount replaces a mount's token, so that a renewal cannot widen a mount's rights. */
static int choose_mount_token(struct bundle *b, bool mounts, struct err *err)
{
    struct stat st;
    bool is_installed = lstat(INSTALL_DIR "/" MOUNT_TOKEN_FILE, &st) == 0;

    if (!mounts && is_installed)
        buf_clear(&b->files[BUNDLE_MOUNT_TOKEN]);
    if (mounts && !is_installed && b->files[BUNDLE_CSI_TOKEN].len > 0)
        return err_set(err, -ENOKEY, "--mount needs a bundle that was made without --csi");
    if (mounts && !is_installed && b->files[BUNDLE_MOUNT_TOKEN].len == 0)
        return err_set(err, -ENOKEY,
                       "the bundle has no token for a mount. In a new cluster, first install all "
                       "nodes without --mount");
    return 0;
}

static int plan_files(struct setup *s, const struct bundle *b, struct err *err)
{
    const struct group *group = getgrnam(NODE_GROUP);
    char path[PATH_MAX];
    int rc = 0;

    if (group == NULL)
        return err_set(err, -ENOENT, "there is no group " NODE_GROUP "; run systemd-sysusers");
    for (enum bundle_file file = 0; file < N_BUNDLE_FILES && rc == 0; file++) {
        gid_t gid = modes[file] & S_IRGRP ? group->gr_gid : 0;

        (void)snprintf(path, sizeof(path), INSTALL_DIR "/%s", bundle_file_name(b, file).text);
        if (b->files[file].len > 0)
            rc = setup_add_file(s, path, &b->files[file], modes[file], gid, err);
    }
    return rc;
}

/* A restart makes the plugin use the files that have changed, and disturbs no pod. */
static int plan_csi_plugin(struct setup *s, struct err *err)
{
    bool has_changes = !setup_is_empty(s);

    if (!systemctl("cat", CSI_UNIT))
        return err_set(err, -ENOENT, "a Kubernetes worker needs systemd, and the package kvfs-csi");
    if (!systemctl("is-enabled", CSI_UNIT) && setup_add(s, SETUP_ENABLE, CSI_UNIT) < 0)
        return -ENOMEM;
    if (!systemctl("is-active", CSI_UNIT))
        return setup_add(s, SETUP_START, CSI_UNIT);
    return has_changes ? setup_add(s, SETUP_RESTART, CSI_UNIT) : 0;
}

/* mount_point is empty without --mount. */
static int plan(struct setup *s, struct bundle *b, const char *mount_point, struct node_unit *node,
                struct err *err)
{
    bool mounts = mount_point[0] != '\0';
    int rc;

    if (geteuid() != 0)
        return err_set(err, -EACCES, "install must run as root");
    if ((mounts || b->addr != NULL) && !systemctl("cat", "kvnode.target"))
        return err_set(err, -ENOENT, "install needs systemd, and the units of the kvfs package");
    rc = plan_directory(s, err);
    if (rc == 0)
        rc = check_same_cluster(b, err);
    if (rc == 0)
        rc = choose_mount_token(b, mounts, err);
    if (rc == 0 && b->addr != NULL)
        rc = node_unit_prepare(s, b, node, err);
    if (rc == 0)
        rc = plan_files(s, b, err);
    if (rc == 0 && b->addr != NULL)
        rc = node_unit_plan(s, b, node, err);
    if (rc == 0 && b->files[BUNDLE_CSI_TOKEN].len > 0)
        rc = plan_csi_plugin(s, err);
    return rc == 0 && mounts ? mount_point_plan(s, mount_point, err) : rc;
}

/* --- the result ------------------------------------------------------------------------------- */

/* Prints the problem that a check has found, if any. Returns the worse of the two outcomes. */
static enum outcome report(enum outcome so_far, enum outcome found, const char *context,
                           const struct err *why)
{
    if (found != OUTCOME_WORKS)
        output_warn("%s%s%s", found == OUTCOME_UNCONFIRMED ? "warning: " : "", context, why->msg);
    return found > so_far ? found : so_far;
}

static enum outcome check_result(const struct bundle *b, const char *mount_point,
                                 const struct node_unit *node)
{
    enum outcome worst = OUTCOME_WORKS;
    struct err why;

    if (b->addr != NULL)
        worst = report(worst, node_check(b, node, &why), "", &why);
    if (b->files[BUNDLE_CSI_TOKEN].len > 0)
        worst = report(worst, mount_check_cluster(b->cfg, INSTALL_DIR "/" CSI_TOKEN_FILE, &why),
                       "pods cannot use volumes: ", &why);
    if (mount_point[0] != '\0')
        worst = report(worst, mount_check(b->cfg, mount_point, &why), "", &why);
    return worst;
}

static int run(struct ctl *ctl, struct err *err)
{
    bool dry_run = ctl_option(ctl, "dry-run") != NULL;
    const char *given = ctl_option(ctl, "mount");
    char mount_point[PATH_MAX] = "";
    enum outcome outcome = OUTCOME_WORKS;
    struct node_unit node = {0};
    struct setup setup = {0};
    struct bundle b = {0};
    int rc;

    if (given != NULL && mount_point_parse(given, mount_point, err) < 0)
        return err_wrap(err, EXIT_USAGE, "--mount");
    /* Reading or flushing a terminal would make it echo the secrets; see write_bundle(). */
    if (isatty(STDIN_FILENO))
        return err_set(err, EXIT_USAGE,
                       "install reads the output of 'kvctl bundle' from a pipe, not from a "
                       "terminal; run ssh without -t");
    umask(022); /* the node and the mount's users must be able to enter new directories */
    rc = read_bundle(&b, err);
    if (rc == 0)
        rc = plan(&setup, &b, mount_point, &node, err);
    if (rc == 0)
        rc = setup_run(&setup, dry_run, ctl->json, err);
    else
        err_wrap(err, rc, "nothing was changed");
    if (rc == 0 && (!dry_run || setup_is_empty(&setup)))
        outcome = check_result(&b, mount_point, &node);
    if (outcome == OUTCOME_BROKEN && !dry_run)
        rc = err_set(err, EXIT_FAILED,
                     "the bundle is installed, but this machine does not work yet");
    if (rc == 0 && outcome == OUTCOME_WORKS && !ctl->json)
        setup_print_if_empty(&setup);
    if (rc == 0 && node_unit_joins(&b) && !dry_run && !ctl->json)
        output_line("To add this node to the cluster, run 'kvctl node add %s=%s'.", b.name, b.addr);
    setup_fini(&setup);
    bundle_fini(&b);
    return rc;
}

const struct command install_command = {
    .name = "install",
    .summary = "Set up this machine from a bundle.",
    .details = "Reads the output of 'kvctl bundle' from standard input, puts its files into "
               "/etc/kvfs, and enables and starts its node. It prints each change, and never "
               "touches stored data. A bundle of another cluster or machine is refused. "
               "Afterwards it checks that the node and the mount work.",
    .example = "--mount /mnt/kv < web1.bundle",
    .manual = "#bundle-and-install",
    .notes = "A truncated bundle changes nothing either.",
    .options = {{.name = "mount",
                 .value = "DIR",
                 .help = "Also mount the cluster on DIR, now and at every boot.",
                 .details = "This makes DIR immutable, and adds it to `/etc/fstab`."},
                {.name = "dry-run", .help = "Print the changes without making them."}},
    .run = run,
};
