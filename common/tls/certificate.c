/* certificate.c - loads X.509 certificates and keys with GnuTLS. */
#include "common/tls/certificate.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/text/saved.h"

#define PEM_LEN_MAX (1U << 20)

int pem_read(const char *path, struct buf *out, struct err *err)
{
    FILE *file = fopen(path, "re");
    int ret = -ENOMEM;

    if (file == NULL)
        return err_set(err, -errno, "%s: %s", path, strerror(errno));
    if (buf_reserve(out, PEM_LEN_MAX + 1) != NULL) {
        out->len = fread(out->data, 1, PEM_LEN_MAX + 1, file);
        ret = ferror(file) ? -errno : 0;
    }
    (void)fclose(file);
    if (out->len > PEM_LEN_MAX)
        ret = -EFBIG;
    if (ret == 0 && saved_check_encoding(buf_span(out), err) < 0)
        return err_wrap(err, -EINVAL, "%s", path);
    if (ret == 0) { /* libcurl may not find a certificate behind a byte order mark */
        struct span text = saved_without_bom(buf_span(out));

        memmove(out->data, text.data, text.len);
        out->len = text.len;
    }
    return ret < 0 ? err_set(err, ret, "%s: %s", path, strerror(-ret)) : 0;
}

int certificates_parse(const char *path, const struct buf *pem, struct certificates *out,
                       struct err *err)
{
    const gnutls_datum_t text = {pem->data, (unsigned)pem->len};
    struct certificates c = {0};

    if (pem->len == 0 ||
        gnutls_x509_crt_list_import2(&c.list, &c.n, &text, GNUTLS_X509_FMT_PEM, 0) < 0)
        return err_set(err, -EINVAL, "%s: expected certificates in PEM format", path);
    *out = c;
    return 0;
}

int certificates_load(const char *path, struct certificates *out, struct err *err)
{
    struct buf pem = {0};
    int ret = pem_read(path, &pem, err);

    if (ret == 0)
        ret = certificates_parse(path, &pem, out, err);
    buf_fini(&pem);
    return ret;
}

void certificates_fini(struct certificates *c)
{
    for (unsigned i = 0; i < c->n; i++)
        gnutls_x509_crt_deinit(c->list[i]);
    gnutls_free(c->list);
    *c = (struct certificates){0};
}

void certificate_export(gnutls_x509_crt_t certificate, struct buf *out)
{
    gnutls_datum_t pem;

    if (gnutls_x509_crt_export2(certificate, GNUTLS_X509_FMT_PEM, &pem) < 0) {
        out->err = -ENOMEM;
        return;
    }
    buf_add(out, pem.data, pem.size);
    gnutls_free(pem.data);
}

int certificate_key_parse(const char *path, const struct buf *pem, gnutls_x509_privkey_t *out,
                          struct err *err)
{
    const gnutls_datum_t text = {pem->data, (unsigned)pem->len};
    gnutls_x509_privkey_t key = NULL;

    if (pem->len == 0 || gnutls_x509_privkey_init(&key) < 0 ||
        gnutls_x509_privkey_import2(key, &text, GNUTLS_X509_FMT_PEM, NULL, 0) < 0) {
        gnutls_x509_privkey_deinit(key);
        return err_set(err, -EINVAL, "%s: expected an unencrypted private key in PEM format", path);
    }
    *out = key;
    return 0;
}

int certificate_key_load(const char *path, gnutls_x509_privkey_t *out, struct err *err)
{
    struct buf pem = {0};
    int ret = pem_read(path, &pem, err);

    if (ret == 0)
        ret = certificate_key_parse(path, &pem, out, err);
    buf_fini(&pem);
    return ret;
}

bool certificate_has_key(gnutls_x509_crt_t certificate, gnutls_x509_privkey_t key)
{
    uint8_t wanted[32], found[32];
    size_t len = sizeof(wanted);

    return gnutls_x509_crt_get_key_id(certificate, GNUTLS_KEYID_USE_SHA256, wanted, &len) == 0 &&
           gnutls_x509_privkey_get_key_id(key, GNUTLS_KEYID_USE_SHA256, found, &len) == 0 &&
           memcmp(wanted, found, len) == 0;
}
