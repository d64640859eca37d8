/*
 * certificate.h - loads and checks X.509 certificates and keys in PEM files.
 *
 * Loading blocks on the disk. Functions return 0 or -errno, and err names the file.
 */
#ifndef KVFS_COMMON_BASE_CERTIFICATE_H
#define KVFS_COMMON_BASE_CERTIFICATE_H

#include <gnutls/abstract.h>
#include <gnutls/x509.h>

#include "common/base/buf.h"
#include "common/base/err.h"

struct certificates {
    gnutls_x509_crt_t *list;
    unsigned n; /* at least 1 once loaded */
};

int certificates_load(const char *path, struct certificates *out, struct err *err);
/* The same from memory; path is for messages. */
int certificates_parse(const char *path, const struct buf *pem, struct certificates *out,
                       struct err *err);
void certificates_fini(struct certificates *c); /* accepts {0} */
/* Appends the certificate as PEM. Failure shows in out->err. */
void certificate_export(gnutls_x509_crt_t certificate, struct buf *out);
/* The caller frees *out with gnutls_x509_privkey_deinit(). */
int certificate_key_load(const char *path, gnutls_x509_privkey_t *out, struct err *err);
int certificate_key_parse(const char *path, const struct buf *pem, gnutls_x509_privkey_t *out,
                          struct err *err);
bool certificate_has_key(gnutls_x509_crt_t certificate, gnutls_x509_privkey_t key);

#define IDENTITY_CHAIN_MAX 16U

/* What a server presents in a handshake. */
struct identity {
    gnutls_pcert_st chain[IDENTITY_CHAIN_MAX];
    unsigned n_chain;
    gnutls_privkey_t key;
    time_t expires; /* the earliest expiry in the chain, its CA included */
};

/*
 * Loads a chain, leaf first, and its key. Refuses a leaf that is not valid now. Unless host is
 * NULL, also refuses what a client that trusts `cas` would refuse for that name or IP address.
 */
int identity_load(const char *cert_file, const char *key_file, const struct certificates *cas,
                  const char *host, struct identity **out, struct err *err);
/* Makes the checks of identity_load(). key_file is for messages. 0 or -EINVAL. */
int identity_verify(const struct certificates *chain, gnutls_x509_privkey_t key,
                    const char *key_file, const struct certificates *cas, const char *host,
                    struct err *err);
void identity_free(struct identity *id); /* accepts NULL */

#endif
