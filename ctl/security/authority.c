/* authority.c - makes ECDSA P-256 keys and certificates with GnuTLS. */
#include "ctl/security/authority.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <gnutls/crypto.h>
#include <stdio.h>
#include <string.h>

#include "common/ring/address.h"

#define DAY_S 86400
#define NAME_LEN_MAX 64U /* of a name in an X.509 subject */
#define KEY_ID_LEN 20U

/* The static functions return true on success; GnuTLS fails in them only for lack of resources. */

/* Also draws a serial number, since each period makes another certificate. */
static bool set_period(gnutls_x509_crt_t crt, time_t from, unsigned days)
{
    uint8_t serial[16] = {1}; /* positive, without a leading zero */

    return gnutls_rnd(GNUTLS_RND_RANDOM, serial + 1, sizeof(serial) - 1) == 0 &&
           gnutls_x509_crt_set_serial(crt, serial, sizeof(serial)) == 0 &&
           gnutls_x509_crt_set_activation_time(crt, from) == 0 &&
           gnutls_x509_crt_set_expiration_time(crt, from + (time_t)days * DAY_S - 1) == 0;
}

static bool generate(struct key_pair *out, unsigned days)
{
    unsigned curve = GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP256R1);
    uint8_t id[KEY_ID_LEN];
    size_t id_len = sizeof(id);
    time_t from = time(NULL) - DAY_S / 24; /* for machines whose clocks are behind */
    gnutls_x509_crt_t crt;

    if (gnutls_x509_crt_init(&out->certificate) < 0 || gnutls_x509_privkey_init(&out->key) < 0 ||
        gnutls_x509_privkey_generate(out->key, GNUTLS_PK_ECDSA, curve, 0) < 0)
        return false;
    crt = out->certificate;
    return gnutls_x509_crt_set_version(crt, 3) == 0 && set_period(crt, from, days) &&
           gnutls_x509_crt_set_key(crt, out->key) == 0 &&
           gnutls_x509_crt_get_key_id(crt, 0, id, &id_len) == 0 &&
           gnutls_x509_crt_set_subject_key_id(crt, id, id_len) == 0;
}

static bool set_name(gnutls_x509_crt_t crt, const char *oid, const char *name)
{
    return gnutls_x509_crt_set_dn_by_oid(crt, oid, 0, name, (unsigned)strlen(name)) == 0;
}

/* GnuTLS cannot list the alternative names of a certificate that is still being made. */
struct alt_names {
    gnutls_x509_crt_t crt;
    struct buf added; /* the type and bytes of each */
};

/* Skips a name that is there already, so that renewals do not grow a certificate. */
static bool add_alt_name(struct alt_names *names, gnutls_x509_subject_alt_name_t type,
                         struct span name)
{
    for (struct cursor c = cursor_of(buf_span(&names->added)); cursor_left(&c) > 0;) {
        bool is_same_type = cursor_u32(&c) == type;

        if (span_eq(cursor_bytes16(&c), name) && is_same_type)
            return true;
    }
    buf_u32(&names->added, type);
    buf_bytes16(&names->added, name);
    return names->added.err == 0 &&
           gnutls_x509_crt_set_subject_alt_name(names->crt, type, name.data, (unsigned)name.len,
                                                GNUTLS_FSAN_APPEND) == 0;
}

static bool copy_hosts(struct alt_names *names, gnutls_x509_crt_t from)
{
    for (unsigned i = 0;; i++) {
        uint8_t name[ADDRESS_LEN_MAX];
        size_t len = sizeof(name);
        int type = gnutls_x509_crt_get_subject_alt_name(from, i, name, &len, NULL);

        if (type < 0)
            return type == GNUTLS_E_REQUESTED_DATA_NOT_AVAILABLE;
        if ((type == GNUTLS_SAN_DNSNAME || type == GNUTLS_SAN_IPADDRESS) &&
            !add_alt_name(names, (gnutls_x509_subject_alt_name_t)type, span_of(name, len)))
            return false;
    }
}

/* A strict client may refuse a whole certificate for one malformed name. */
static bool is_host_name(const char *name)
{
    return config_check_host(name, NULL) == 0 && strstr(name, "..") == NULL &&
           isalnum((unsigned char)name[strlen(name) - 1]);
}

static bool add_host(struct alt_names *names, const char *host)
{
    char bare[INET6_ADDRSTRLEN];
    uint8_t ip[16];
    bool v6 = strchr(host, ':') != NULL;

    (void)snprintf(bare, sizeof(bare), "%.*s", (int)strcspn(host, "%"), host); /* without a zone */
    if (inet_pton(v6 ? AF_INET6 : AF_INET, bare, ip) == 1)
        return add_alt_name(names, GNUTLS_SAN_IPADDRESS, span_of(ip, v6 ? 16 : 4));
    return add_alt_name(names, GNUTLS_SAN_DNSNAME, span_str(host));
}

static bool add_signature(gnutls_x509_crt_t crt, const struct key_pair *ca)
{
    return gnutls_x509_crt_sign2(crt, ca->certificate, ca->key, GNUTLS_DIG_SHA256, 0) == 0;
}

/* Also names the CA's key, which GnuTLS allows only once for a certificate. */
static bool sign(gnutls_x509_crt_t crt, const struct key_pair *ca)
{
    uint8_t id[64];
    size_t id_len = sizeof(id);

    if (gnutls_x509_crt_get_subject_key_id(ca->certificate, id, &id_len, NULL) == 0 &&
        gnutls_x509_crt_set_authority_key_id(crt, id, id_len) < 0)
        return false;
    return add_signature(crt, ca);
}

int authority_create(struct key_pair *out, struct err *err)
{
    unsigned tag = 0; /* tells the two CAs of a rotation apart */
    bool ok = gnutls_rnd(GNUTLS_RND_NONCE, &tag, sizeof(tag)) == 0;
    char name[32];

    (void)snprintf(name, sizeof(name), AUTHORITY_NAME_PREFIX "%08x", tag);
    ok = ok && generate(out, AUTHORITY_DAYS) &&
         set_name(out->certificate, GNUTLS_OID_X520_COMMON_NAME, name) &&
         gnutls_x509_crt_set_basic_constraints(out->certificate, 1, 0) == 0 &&
         gnutls_x509_crt_set_key_usage(out->certificate, GNUTLS_KEY_KEY_CERT_SIGN) == 0 &&
         sign(out->certificate, out);
    return ok ? 0 : err_set(err, -EIO, "GnuTLS cannot create the CA");
}

int authority_load(const char *ca_file, const char *key_file, struct key_pair *out, struct err *err)
{
    struct certificates cas = {0};
    int rc = certificate_key_load(key_file, &out->key, err);

    if (rc == 0)
        rc = certificates_load(ca_file, &cas, err);
    for (unsigned i = 0; i < cas.n && out->certificate == NULL; i++) {
        if (certificate_has_key(cas.list[i], out->key)) {
            out->certificate = cas.list[i];
            cas.list[i] = cas.list[--cas.n];
        }
    }
    certificates_fini(&cas);
    if (rc == 0 && out->certificate == NULL)
        rc = err_set(err, -EINVAL, "%s matches no certificate in %s", key_file, ca_file);
    return rc;
}

static bool issue(const struct key_pair *ca, const struct subject *subject, struct key_pair *out)
{
    bool ok = generate(out, subject->days != 0 ? subject->days : CERTIFICATE_DAYS);
    gnutls_x509_crt_t crt = out->certificate;
    struct alt_names names = {.crt = crt};

    for (unsigned i = 0; ok && i < subject->n_hosts; i++)
        ok = add_host(&names, subject->hosts[i]);
    if (ok && is_host_name(subject->name))
        ok = add_host(&names, subject->name);
    if (ok && subject->previous != NULL)
        ok = copy_hosts(&names, subject->previous);
    buf_fini(&names.added);
    /* No common name: some clients would accept it as one more host name. */
    return ok && set_name(crt, GNUTLS_OID_X520_ORGANIZATIONAL_UNIT_NAME, subject->name) &&
           gnutls_x509_crt_set_basic_constraints(crt, 0, -1) == 0 &&
           gnutls_x509_crt_set_key_usage(crt, GNUTLS_KEY_DIGITAL_SIGNATURE) == 0 &&
           gnutls_x509_crt_set_key_purpose_oid(crt, GNUTLS_KP_TLS_WWW_SERVER, 0) == 0 &&
           sign(crt, ca);
}

/* Appends renewals until one lasts as long as the CA. Each is made by changing the dates of crt. */
static bool add_renewals(const struct key_pair *ca, gnutls_x509_crt_t crt, struct buf *out)
{
    time_t from = gnutls_x509_crt_get_activation_time(crt);
    time_t end = gnutls_x509_crt_get_expiration_time(ca->certificate);

    for (unsigned n = 0; n < RENEWALS_MAX && gnutls_x509_crt_get_expiration_time(crt) < end; n++) {
        from += (time_t)RENEWAL_PERIOD_DAYS * DAY_S;
        if (!set_period(crt, from, CERTIFICATE_DAYS) || !add_signature(crt, ca))
            return false;
        certificate_export(crt, out);
    }
    return true;
}

int authority_issue(const struct key_pair *ca, const struct subject *subject, const char *beside,
                    struct new_file out[2], struct err *err)
{
    struct key_pair pair = {0};
    int rc = new_file_init(&out[0], beside, subject->name, ".pem", err);

    if (rc == 0)
        rc = new_file_init(&out[1], beside, subject->name, ".key", err);
    if (rc == 0 && !issue(ca, subject, &pair))
        rc = err_set(err, -EIO, "GnuTLS cannot issue the certificate of %s", subject->name);
    if (rc == 0)
        key_pair_export(&pair, &out[0].text, &out[1].text);
    if (rc == 0 && subject->days == 0 && !add_renewals(ca, pair.certificate, &out[1].text))
        rc = err_set(err, -EIO, "GnuTLS cannot issue the renewals of %s", subject->name);
    out[1].secret = true;
    key_pair_fini(&pair);
    return rc;
}

int authority_check_name(const char *name, struct err *err)
{
    bool fit = isalnum((unsigned char)name[0]) && strlen(name) <= NAME_LEN_MAX;

    for (const char *p = name; fit && *p != '\0'; p++)
        fit = isalnum((unsigned char)*p) || strchr("._-", *p) != NULL;
    if (strcmp(name, "ca") == 0)
        return err_set(err, -EINVAL, "the name 'ca' is reserved for ca.pem and ca.key");
    if (!fit)
        return err_set(err, -EINVAL,
                       "'%s': a name has up to %u letters, digits and, after the first, '._-'",
                       name, NAME_LEN_MAX);
    return 0;
}

void key_pair_export(const struct key_pair *pair, struct buf *certificate, struct buf *key)
{
    gnutls_datum_t pem;

    certificate_export(pair->certificate, certificate);
    if (gnutls_x509_privkey_export2_pkcs8(pair->key, GNUTLS_X509_FMT_PEM, NULL, GNUTLS_PKCS_PLAIN,
                                          &pem) < 0) {
        key->err = -ENOMEM;
        return;
    }
    buf_add(key, pem.data, pem.size);
    gnutls_free(pem.data);
}

void key_pair_fini(struct key_pair *pair)
{
    gnutls_x509_crt_deinit(pair->certificate);
    gnutls_x509_privkey_deinit(pair->key);
    *pair = (struct key_pair){0};
}
