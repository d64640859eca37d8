/*
 * credentials.c - loads and reloads the credentials of a process.
 *
 * Superseded sets are kept until the end. That costs some kilobytes per rotation, and spares
 * requests and handshakes all locks and reference counts.
 */
#include "common/transport/credentials.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/bg_task.h"
#include "common/text/token_file.h"
#include "common/tls/identity.h"
#include "common/base/log.h"
#include "common/ring/membership.h"

#define RELOAD_PERIOD_US 1000000U

/* Changes whenever a file does. */
struct stamp {
    uint64_t device, inode, size, changed_ns;
};

/* A published set. It shares with the previous one whatever did not change. */
struct version {
    struct credential_set set;
    int ca_fd;
    struct version *previous;
};

struct credentials {
    struct credentials_opts opts;
    struct version empty;
    struct version *_Atomic current;

    /* The task's own, once it runs. */
    struct config *reloaded; /* NULL: opts.cfg is the latest */
    struct certificates cas;
    struct buf ca_pem;
    struct stamp config, token, ca, cert, key; /* as last loaded with success */
    struct err logged;                         /* the problem of the previous reload */

    struct bg_task task;
};

/* True if path may differ from what was loaded. A pipe can be read only once, so it never does. */
static bool has_changed(const char *path, const struct stamp *loaded, struct stamp *now)
{
    struct stat st;

    *now = (struct stamp){0};
    if (stat(path, &st) < 0)
        return true;
    *now = (struct stamp){.device = st.st_dev, .inode = st.st_ino};
    if (S_ISREG(st.st_mode)) {
        now->size = (uint64_t)st.st_size;
        now->changed_ns = (uint64_t)st.st_ctim.tv_sec * 1000000000 + (uint64_t)st.st_ctim.tv_nsec;
    }
    return memcmp(loaded, now, sizeof(*now)) != 0;
}

static const struct config *latest_config(const struct credentials *c)
{
    return c->reloaded != NULL ? c->reloaded : c->opts.cfg;
}

/* A file that names its cluster, as `kvctl config` prints it, may have any nodes. */
static bool is_same_cluster(const struct config *was, const struct config *now)
{
    if (now->cluster_id != 0)
        return was->cluster_id == 0 || was->cluster_id == now->cluster_id;
    return ring_fingerprint(now->ring) == ring_fingerprint(was->ring) ||
           layout_descends_from(now->layout, was->layout);
}

static int load_config(struct credentials *c, struct err *err)
{
    const char *path = c->opts.cfg->absolute_path;
    struct config *cfg;
    struct stamp now;
    int ret;

    if (path == NULL || !has_changed(path, &c->config, &now) || now.size == 0)
        return 0;
    ret = config_load(path, &cfg, err);
    if (ret < 0)
        return ret;
    if (!is_same_cluster(latest_config(c), cfg)) {
        config_free(cfg);
        return err_set(err, -EINVAL, "%s now describes another cluster", path);
    }
    c->config = now;
    config_free(c->reloaded);
    c->reloaded = cfg;
    return 0;
}

static int load_token(struct credentials *c, struct version *next, struct err *err)
{
    const struct config_auth *auth = &latest_config(c)->auth;
    const char *path = c->opts.token_file;
    struct buf text = {0};
    struct span lines, token;
    struct stamp now;
    char *header;
    int ret;

    if (path == NULL)
        path = c->opts.cert_file != NULL ? auth->node_token_file : auth->token_file;
    if (path == NULL || !has_changed(path, &c->token, &now))
        return 0;
    ret = token_file_read(path, &text, err);
    if (ret < 0)
        return ret;
    lines = buf_span(&text);
    token = token_next_line(&lines);
    ret = asprintf(&header, "Authorization: Bearer %.*s", (int)token.len, (const char *)token.data);
    buf_fini(&text);
    if (ret < 0)
        return err_set(err, -ENOMEM, "%s: out of memory", path);
    next->set.authorization = header;
    c->token = now;
    return 0;
}

/*
 * libcurl caches parsed CAs only if they come from a file, and by its name. A copy under a new name
 * invalidates that cache and the pooled connections, and is never seen half written.
 */
static int copy_cas(struct span pem, struct version *next)
{
    int fd = memfd_create("kvfs-ca", MFD_CLOEXEC);

    if (fd < 0)
        return -errno;
    if (write(fd, pem.data, pem.len) != (ssize_t)pem.len) {
        close(fd);
        return -ENOMEM;
    }
    next->ca_fd = fd;
    (void)snprintf(next->set.ca_path, sizeof(next->set.ca_path), "/proc/self/fd/%d", fd);
    return 0;
}

static int load_cas(struct credentials *c, struct version *next, struct err *err)
{
    const char *path = latest_config(c)->tls.ca_file;
    struct certificates cas;
    struct buf pem = {0};
    struct stamp now;
    int ret;

    if (path == NULL || !has_changed(path, &c->ca, &now))
        return 0;
    ret = certificates_load(path, &cas, err);
    if (ret < 0)
        return ret;
    for (unsigned i = 0; i < cas.n; i++)
        certificate_export(cas.list[i], &pem);
    ret = pem.err;
    if (ret == 0 && !span_eq(buf_span(&pem), buf_span(&c->ca_pem)))
        ret = copy_cas(buf_span(&pem), next);
    if (ret < 0) {
        certificates_fini(&cas);
        buf_fini(&pem);
        return err_set(err, ret, "%s: cannot be copied to memory: %s", path, strerror(-ret));
    }
    certificates_fini(&c->cas);
    buf_fini(&c->ca_pem);
    c->cas = cas;
    c->ca_pem = pem;
    c->ca = now;
    c->cert = (struct stamp){0}; /* check it against these CAs */
    return 0;
}

static int load_identity(struct credentials *c, struct version *next, struct err *err)
{
    const struct credentials_opts *o = &c->opts;
    struct stamp cert, key;
    bool changed;
    int ret;

    if (o->cert_file == NULL || latest_config(c)->tls.mode == TLS_OFF || c->cas.n == 0)
        return 0;
    changed = has_changed(o->cert_file, &c->cert, &cert);
    changed |= has_changed(o->key_file, &c->key, &key);
    if (!changed)
        return 0;
    ret = identity_load(o->cert_file, o->key_file, &c->cas, o->host, &next->set.identity, err);
    if (ret == 0) {
        c->cert = cert;
        c->key = key;
    }
    return ret;
}

/* Publishes whatever has changed and can be loaded. Returns the first error. */
static int load_files(struct credentials *c, struct err *err)
{
    static int (*const steps[])(struct credentials *, struct version *, struct err *) = {
        load_cas,
        load_identity,
        load_token,
    };
    struct version *old = atomic_load(&c->current), *next = malloc(sizeof(*next));
    struct credential_set *set;
    int first = 0;

    if (next == NULL)
        return err_set(err, -ENOMEM, "out of memory");
    *next = (struct version){old->set, old->ca_fd, old};
    set = &next->set;
    for (size_t i = 0; i < sizeof(steps) / sizeof(*steps); i++) {
        int ret = steps[i](c, next, first == 0 ? err : NULL);

        if (first == 0)
            first = ret;
    }
    if (c->cas.n > 0 && (set->identity != NULL || c->opts.cert_file == NULL))
        set->mode = latest_config(c)->tls.mode;
    set->expires = set->mode != TLS_OFF && set->identity != NULL ? set->identity->expires : 0;
    if (set->mode == old->set.mode && next->ca_fd == old->ca_fd &&
        set->identity == old->set.identity && set->authorization == old->set.authorization)
        free(next);
    else
        c->current = next;
    return first;
}

/* A problem is logged once, however long it lasts. */
static int reload(void *arg, struct bg_step *step)
{
    struct credentials *c = arg;
    const struct credential_set *before = credentials_get(c);
    int config_err = load_config(c, &step->why), files_err = load_files(c, &step->why);
    const char *why = step->why.msg;

    if (credentials_get(c) != before) {
        step->n_done++;
        log_event(EVENT_CREDENTIALS_RELOADED, "tls=%s",
                  config_tls_mode_name(credentials_get(c)->mode));
    }
    if (why[0] != '\0' && strcmp(why, c->logged.msg) != 0)
        log_event(EVENT_RELOAD_FAILED, "reason=%s effect=\"the previous contents stay in use\"",
                  log_text(why));
    c->logged = step->why;
    step->pause_us = RELOAD_PERIOD_US;
    return files_err < 0 ? files_err : config_err;
}

static const struct bg_type reloading = {"credentials", "reloads", reload,
                                         .delay_us = RELOAD_PERIOD_US};

int credentials_open(const struct credentials_opts *opts, struct credentials **out, struct err *err)
{
    struct credentials *c = calloc(1, sizeof(*c));
    int ret;

    if (c == NULL)
        return err_set(err, -ENOMEM, "out of memory");
    c->opts = *opts;
    c->empty.ca_fd = -1;
    c->current = &c->empty;
    c->empty.set.signature = opts->signature;
    if (opts->label != NULL && (c->empty.set.label = strdup(opts->label)) == NULL)
        ret = err_set(err, -ENOMEM, "out of memory");
    else
        ret = load_files(c, err);
    if (ret == 0 && !opts->no_reload && (ret = bg_task_start(&c->task, &reloading, c)) < 0)
        err_set(err, ret, "cannot start a thread: %s", strerror(-ret));
    if (ret < 0)
        credentials_close(c);
    else
        *out = c;
    return ret;
}

void credentials_close(struct credentials *c)
{
    if (c == NULL)
        return;
    bg_task_stop(&c->task);
    for (struct version *v = c->current, *previous; v != &c->empty; v = previous) {
        previous = v->previous;
        if (v->set.authorization != previous->set.authorization)
            free(v->set.authorization);
        if (v->set.identity != previous->set.identity)
            identity_free(v->set.identity);
        if (v->ca_fd != previous->ca_fd)
            close(v->ca_fd);
        free(v);
    }
    free(c->empty.set.label);
    certificates_fini(&c->cas);
    buf_fini(&c->ca_pem);
    config_free(c->reloaded);
    free(c);
}

const struct credential_set *credentials_get(const struct credentials *c)
{
    static const struct credential_set none;

    return c != NULL ? &atomic_load(&c->current)->set : &none;
}

struct listener_trust credentials_listeners(const struct credentials *c)
{
    const struct credential_set *now = credentials_get(c);
    bool is_anonymous = c != NULL && now->authorization == NULL && now->mode < TLS_PREFER;

    return is_anonymous ? c->opts.listeners : (struct listener_trust){0};
}
