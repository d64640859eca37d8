/* endpoint.c - the certificate and the socket for one address. */
#include "node/endpoint.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/activity/actor.h"
#include "common/base/limits.h"
#include "common/base/log.h"

/* Returns the path that an option gives, or else the default; malloced, or NULL. */
static char *tls_path(const struct config *cfg, const char *option, const char *id,
                      const char *suffix)
{
    char name[NODE_ID_LEN_MAX + sizeof(".pem")];

    if (option != NULL)
        return strdup(option);
    (void)snprintf(name, sizeof(name), "%s%s", id != NULL ? id : "gateway", suffix);
    return config_resolve_path(cfg->path, name);
}

/* A gateway's clients may use any name and CA, so only a node's certificate is checked for them. */
static int open_credentials(struct endpoint *e, const struct options *o, const struct config *cfg,
                            struct err *err)
{
    char label[LABEL_LINE_SIZE];
    struct credentials_opts opts = {.cfg = cfg, .label = label};
    uint16_t port;

    opts.signature = label_write(CLIENT_NODE, NULL, label);
    if ((o->tls_cert != NULL || o->tls_key != NULL) && cfg->tls.mode == TLS_OFF)
        log_event(EVENT_TLS_OFF, "reason=\"the configuration has no tls section\" "
                                 "effect=\"--tls-cert and --tls-key are not used\"");
    opts.cert_file = e->cert_file = tls_path(cfg, o->tls_cert, o->id, ".pem");
    opts.key_file = e->key_file = tls_path(cfg, o->tls_key, o->id, ".key");
    if (e->addr == NULL || e->cert_file == NULL || e->key_file == NULL ||
        config_split_addr(e->addr, &e->cert_host, &port, NULL) == -ENOMEM)
        return err_set(err, -ENOMEM, "no memory");
    if (o->gateway == NULL) {
        *strchrnul(e->cert_host, '%') = '\0'; /* an IPv6 zone is in no certificate */
        opts.host = e->cert_host;
    }
    return credentials_open(&opts, &e->credentials, err);
}

int endpoint_open(struct endpoint *e, const struct options *opts, const struct config *cfg,
                  const char *addr, struct err *err)
{
    int ret;

    *e = (struct endpoint){.addr = strdup(addr)};
    ret = open_credentials(e, opts, cfg, err);
    if (ret == 0)
        ret = endpoint_bind(e, opts, cfg, err);
    if (ret < 0)
        endpoint_close(e);
    return ret;
}

int endpoint_bind(struct endpoint *e, const struct options *opts, const struct config *cfg,
                  struct err *err)
{
    int ret = e->listener != NULL ? 0 : address_bind(opts, e->addr, &e->listener, &e->bound, err);

    return ret < 0 ? ret : address_check_reach(opts, cfg, buf_span(&e->bound), err);
}

void endpoint_close(struct endpoint *e)
{
    listener_free(e->listener);
    credentials_close(e->credentials);
    buf_fini(&e->bound);
    free(e->cert_file);
    free(e->key_file);
    free(e->cert_host);
    free(e->addr);
    *e = (struct endpoint){0};
}
