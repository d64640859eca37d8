/*
 * certificate.h - loads X.509 certificates and keys in PEM files.
 *
 * Loading blocks on the disk. Functions return 0 or -errno, and err names the file.
 */
#ifndef KVFS_COMMON_TLS_CERTIFICATE_H
#define KVFS_COMMON_TLS_CERTIFICATE_H

#include <gnutls/abstract.h>
#include <gnutls/x509.h>

#include "common/base/buf.h"
#include "common/base/err.h"

struct certificates {
    gnutls_x509_crt_t *list;
    unsigned n; /* at least 1 once loaded */
};

/* Reads a whole file. The caller finishes *out, also after a failure. */
int pem_read(const char *path, struct buf *out, struct err *err);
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

#endif
