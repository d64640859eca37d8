/* certificate.c - loads and checks X.509 certificates and keys with GnuTLS. */
#include "common/base/certificate.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PEM_LEN_MAX (1U << 20)

/* The caller finishes *out, also after a failure. */
static int read_pem(const char *path, struct buf *out, struct err *err)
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
    int ret = read_pem(path, &pem, err);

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
    int ret = read_pem(path, &pem, err);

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

static int check_dates(gnutls_x509_crt_t leaf, struct err *err)
{
    time_t from = gnutls_x509_crt_get_activation_time(leaf);
    time_t until = gnutls_x509_crt_get_expiration_time(leaf);
    time_t now = time(NULL);
    char date[32] = "";
    struct tm tm;

    if (from <= now && now <= until)
        return 0;
    if (gmtime_r(now < from ? &from : &until, &tm) != NULL)
        (void)strftime(date, sizeof(date), "%F %T UTC", &tm);
    if (now < from)
        return err_set(err, -EINVAL, "the certificate is not valid before %s", date);
    return err_set(err, -EINVAL, "the certificate expired on %s", date);
}

/* Unlike GnuTLS, OpenSSL does not take anyExtendedKeyUsage for serverAuth. */
static bool allows_server_auth(gnutls_x509_crt_t certificate)
{
    return gnutls_x509_crt_check_key_purpose(certificate, GNUTLS_KP_TLS_WWW_SERVER,
                                             GNUTLS_KP_FLAG_DISALLOW_ANY);
}

static int check_usage(const struct certificates *chain, struct err *err)
{
    unsigned usage;

    for (unsigned i = 0; i < chain->n; i++)
        if (!allows_server_auth(chain->list[i]))
            return err_set(err, -EINVAL, "the %s's extended key usage lacks serverAuth",
                           i == 0 ? "certificate" : "intermediate CA");
    if (gnutls_x509_crt_get_key_usage(chain->list[0], &usage, NULL) >= 0 &&
        !(usage & GNUTLS_KEY_DIGITAL_SIGNATURE))
        return err_set(err, -EINVAL, "the certificate's key usage lacks digitalSignature");
    return 0;
}

static unsigned verify(const struct certificates *chain, const struct certificates *cas,
                       unsigned flags)
{
    unsigned status = 0;

    if (gnutls_x509_crt_list_verify(chain->list, chain->n, cas->list, cas->n, NULL, 0, flags,
                                    &status) < 0)
        return GNUTLS_CERT_INVALID;
    return status;
}

/* Peers verify with libcurl's OpenSSL, whose security level 2 equals the profile MEDIUM. */
static int check_trust(const struct certificates *chain, const struct certificates *cas,
                       const char *host, struct err *err)
{
    unsigned status = verify(chain, cas, GNUTLS_PROFILE_TO_VFLAGS(GNUTLS_PROFILE_MEDIUM));

    if (!gnutls_x509_crt_check_hostname(chain->list[0], host))
        return err_set(err, -EINVAL, "the certificate is not valid for the host %s", host);
    if (check_usage(chain, err) < 0)
        return -EINVAL;
    if (status != 0 && verify(chain, cas, GNUTLS_VERIFY_ALLOW_BROKEN) == 0)
        return err_set(err, -EINVAL,
                       "the certificate is too weak: its chain needs SHA-256 signatures, and keys "
                       "as strong as RSA 2048");
    if (status & (GNUTLS_CERT_EXPIRED | GNUTLS_CERT_NOT_ACTIVATED))
        return err_set(err, -EINVAL, "a CA of the certificate has expired or is not valid yet");
    if (status != 0)
        return err_set(err, -EINVAL,
                       "the certificate is not trusted: no valid chain leads to a CA in ca_file");
    return 0;
}

static time_t earliest_expiry(const struct certificates *chain, const struct certificates *cas)
{
    time_t expires = 0;

    for (unsigned i = 0; i < cas->n; i++) { /* a renewed CA may be listed twice */
        time_t until = gnutls_x509_crt_get_expiration_time(cas->list[i]);

        if (until > expires &&
            gnutls_x509_crt_check_issuer(chain->list[chain->n - 1], cas->list[i]))
            expires = until;
    }
    for (unsigned i = 0; i < chain->n; i++) {
        time_t until = gnutls_x509_crt_get_expiration_time(chain->list[i]);

        if (expires == 0 || until < expires)
            expires = until;
    }
    return expires;
}

static int identity_new(const struct certificates *chain, gnutls_x509_privkey_t key, time_t expires,
                        struct identity **out, struct err *err)
{
    struct identity *id;
    unsigned n = chain->n;
    int code;

    if (n > IDENTITY_CHAIN_MAX)
        return err_set(err, -EINVAL, "the chain has over %u certificates", IDENTITY_CHAIN_MAX);
    id = calloc(1, sizeof(*id));
    if (id == NULL)
        return err_set(err, -ENOMEM, "out of memory");
    code = gnutls_privkey_init(&id->key);
    if (code == 0)
        code = gnutls_privkey_import_x509(id->key, key, GNUTLS_PRIVKEY_IMPORT_COPY);
    if (code == 0)
        code = gnutls_pcert_import_x509_list(id->chain, chain->list, &n, 0);
    if (code < 0) {
        identity_free(id);
        return err_set(err, -EINVAL, "%s", gnutls_strerror(code));
    }
    id->n_chain = n;
    id->expires = expires;
    *out = id;
    return 0;
}

int identity_verify(const struct certificates *chain, gnutls_x509_privkey_t key,
                    const char *key_file, const struct certificates *cas, const char *host,
                    struct err *err)
{
    if (!certificate_has_key(chain->list[0], key))
        return err_set(err, -EINVAL, "the first certificate does not match the key %s", key_file);
    if (check_dates(chain->list[0], err) < 0)
        return -EINVAL;
    return host != NULL ? check_trust(chain, cas, host, err) : 0;
}

int identity_load(const char *cert_file, const char *key_file, const struct certificates *cas,
                  const char *host, struct identity **out, struct err *err)
{
    struct certificates chain = {0};
    gnutls_x509_privkey_t key = NULL;
    int ret = certificates_load(cert_file, &chain, err);

    if (chain.n == 0)
        return ret;
    ret = certificate_key_load(key_file, &key, err);
    if (ret < 0)
        goto out;
    ret = identity_verify(&chain, key, key_file, cas, host, err);
    if (ret == 0)
        ret = identity_new(&chain, key, earliest_expiry(&chain, cas), out, err);
    if (ret < 0)
        err_wrap(err, ret, "%s", cert_file);
out:
    gnutls_x509_privkey_deinit(key);
    certificates_fini(&chain);
    return ret;
}

void identity_free(struct identity *id)
{
    if (id == NULL)
        return;
    for (unsigned i = 0; i < id->n_chain; i++)
        gnutls_pcert_deinit(&id->chain[i]);
    gnutls_privkey_deinit(id->key);
    free(id);
}
