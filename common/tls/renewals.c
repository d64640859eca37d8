/* renewals.c - decides which certificates continue a series. */
#include "common/tls/renewals.h"

#include <string.h>

#define DAY_S ((time_t)86400)

time_t renewal_due(gnutls_x509_crt_t renewal)
{
    return gnutls_x509_crt_get_activation_time(renewal) + RENEWAL_DELAY_DAYS * DAY_S;
}

/* Each reads one encoded part of a certificate, which the caller frees with gnutls_free(). */
typedef int part_fn(gnutls_x509_crt_t certificate, gnutls_datum_t *out);

static int get_hosts(gnutls_x509_crt_t certificate, gnutls_datum_t *out)
{
    return gnutls_x509_crt_get_extension_by_oid2(certificate, GNUTLS_X509EXT_OID_SAN, 0, out, NULL);
}

static int get_key(gnutls_x509_crt_t certificate, gnutls_datum_t *out)
{
    gnutls_pubkey_t key = NULL;
    int code = gnutls_pubkey_init(&key);

    if (code == 0)
        code = gnutls_pubkey_import_x509(key, certificate, 0);
    if (code == 0)
        code = gnutls_pubkey_export2(key, GNUTLS_X509_FMT_DER, out);
    gnutls_pubkey_deinit(key);
    return code;
}

static bool have_same(part_fn *get, gnutls_x509_crt_t a, gnutls_x509_crt_t b)
{
    gnutls_datum_t x = {0}, y = {0};
    bool is_same = get(a, &x) >= 0 && get(b, &y) >= 0 &&
                   span_eq(span_of(x.data, x.size), span_of(y.data, y.size));

    gnutls_free(x.data);
    gnutls_free(y.data);
    return is_same;
}

static bool is_signed(gnutls_x509_crt_t certificate, const struct certificates *cas)
{
    unsigned flags = GNUTLS_VERIFY_DISABLE_TIME_CHECKS | GNUTLS_VERIFY_DISABLE_TRUSTED_TIME_CHECKS;
    unsigned status = 0;

    return gnutls_x509_crt_verify(certificate, cas->list, cas->n, flags, &status) == 0 &&
           status == 0;
}

bool renewal_follows(gnutls_x509_crt_t previous, gnutls_x509_crt_t next,
                     const struct certificates *cas)
{
    time_t expires = gnutls_x509_crt_get_expiration_time(previous);

    return renewal_due(previous) < renewal_due(next) && renewal_due(next) <= expires &&
           expires < gnutls_x509_crt_get_expiration_time(next) &&
           have_same(get_key, previous, next) &&
           have_same(gnutls_x509_crt_get_raw_issuer_dn, previous, next) &&
           have_same(get_hosts, previous, next) && is_signed(next, cas);
}

bool renewal_is_expected(gnutls_x509_crt_t certificate)
{
    time_t valid_s = gnutls_x509_crt_get_expiration_time(certificate) + 1 -
                     gnutls_x509_crt_get_activation_time(certificate);
    char issuer[64];
    size_t len = sizeof(issuer);

    return valid_s == CERTIFICATE_DAYS * DAY_S &&
           gnutls_x509_crt_get_issuer_dn_by_oid(certificate, GNUTLS_OID_X520_COMMON_NAME, 0, 0,
                                                issuer, &len) == 0 &&
           strncmp(issuer, AUTHORITY_NAME_PREFIX, strlen(AUTHORITY_NAME_PREFIX)) == 0;
}
