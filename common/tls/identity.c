/* identity.c - checks a server's certificates as its clients will, and chooses among them. */
#include "common/tls/identity.h"

#include <errno.h>
#include <stdlib.h>

/* --- checks ----------------------------------------------------------------------------------- */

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

/* --- the series ------------------------------------------------------------------------------- */

/* Borrows its certificates. */
struct series {
    gnutls_x509_crt_t leaves[1 + RENEWALS_MAX];
    unsigned n_renewals;
};

/* A chain with intermediate CAs is a user's own, and has no renewals. */
static struct series find_series(const struct certificates *chain,
                                 const struct certificates *candidates,
                                 const struct certificates *cas)
{
    struct series s = {.leaves = {chain->list[0]}};

    for (unsigned i = 0; chain->n == 1 && i < candidates->n && s.n_renewals < RENEWALS_MAX; i++)
        if (renewal_follows(s.leaves[s.n_renewals], candidates->list[i], cas))
            s.leaves[++s.n_renewals] = candidates->list[i];
    return s;
}

/* Returns the chain that applies after so many renewals, borrowed from the arguments. */
static struct certificates chain_after(const struct certificates *chain, struct series *s,
                                       unsigned n_renewals)
{
    return n_renewals == 0 ? *chain : (struct certificates){&s->leaves[n_renewals], 1};
}

static unsigned count_due(const struct identity *id, time_t now)
{
    unsigned n = 0;

    while (n < id->n_renewals && id->due[n] <= now)
        n++;
    return n;
}

gnutls_pcert_st *identity_chain_at(struct identity *id, time_t now, unsigned *n_out)
{
    unsigned n_due = count_due(id, now);

    *n_out = n_due == 0 ? id->n_chain : 1;
    return n_due == 0 ? id->chain : &id->renewals[n_due - 1];
}

static enum identity_renewal renewal_of(const struct series *s, time_t expires)
{
    bool ends_with_ca = expires < gnutls_x509_crt_get_expiration_time(s->leaves[0]);

    if (s->n_renewals > 0)
        return RENEWAL_AUTOMATIC;
    return renewal_is_expected(s->leaves[0]) && !ends_with_ca ? RENEWAL_MISSING : RENEWAL_MANUAL;
}

const char *identity_renewal_name(enum identity_renewal renewal)
{
    static const char *const names[] = {
        [RENEWAL_MANUAL] = "manual",
        [RENEWAL_MISSING] = "missing",
        [RENEWAL_AUTOMATIC] = "automatic",
    };

    return names[renewal];
}

/* --- loading ---------------------------------------------------------------------------------- */

/* Copies all into id, which the caller frees also after a failure. */
static int fill(struct identity *id, const struct certificates *chain, const struct series *s,
                gnutls_x509_privkey_t key, struct err *err)
{
    unsigned n = chain->n;
    int code;

    if (n > IDENTITY_CHAIN_MAX)
        return err_set(err, -EINVAL, "the chain has over %u certificates", IDENTITY_CHAIN_MAX);
    code = gnutls_privkey_init(&id->key);
    if (code == 0)
        code = gnutls_privkey_import_x509(id->key, key, GNUTLS_PRIVKEY_IMPORT_COPY);
    if (code == 0)
        code = gnutls_pcert_import_x509_list(id->chain, chain->list, &n, 0);
    if (code == 0)
        id->n_chain = n;
    for (unsigned i = 0; code == 0 && i < s->n_renewals; i++) {
        id->due[i] = renewal_due(s->leaves[i + 1]);
        code = gnutls_pcert_import_x509(&id->renewals[i], s->leaves[i + 1], 0);
        if (code == 0)
            id->n_renewals++;
    }
    return code < 0 ? err_set(err, -EINVAL, "%s", gnutls_strerror(code)) : 0;
}

static int identity_new(const struct certificates *chain, struct series *s,
                        gnutls_x509_privkey_t key, const struct certificates *cas, const char *host,
                        struct identity **out, struct err *err)
{
    struct identity *id = calloc(1, sizeof(*id));
    struct certificates present, last = chain_after(chain, s, s->n_renewals);
    int ret;

    if (id == NULL)
        return err_set(err, -ENOMEM, "out of memory");
    ret = fill(id, chain, s, key, err);
    present = chain_after(chain, s, count_due(id, time(NULL)));
    if (ret == 0)
        ret = check_dates(present.list[0], err);
    if (ret == 0 && host != NULL)
        ret = check_trust(&present, cas, host, err);
    if (ret < 0) {
        identity_free(id);
        return ret;
    }
    id->expires = earliest_expiry(&last, cas);
    id->renewal = renewal_of(s, id->expires);
    *out = id;
    return 0;
}

int identity_parse(struct pem_file chain, struct pem_file key, const struct certificates *cas,
                   const char *host, struct identity **out, struct err *err)
{
    struct certificates given = {0}, candidates = {0};
    gnutls_x509_privkey_t secret = NULL;
    struct series series;
    int ret = certificates_parse(chain.name, chain.text, &given, err);

    if (given.n == 0)
        return ret;
    ret = certificate_key_parse(key.name, key.text, &secret, err);
    if (ret < 0)
        goto out;
    (void)certificates_parse(key.name, key.text, &candidates, NULL); /* it may have none */
    series = find_series(&given, &candidates, cas);
    if (certificate_has_key(given.list[0], secret))
        ret = identity_new(&given, &series, secret, cas, host, out, err);
    else
        ret = err_set(err, -EINVAL, "the first certificate does not match the key %s", key.name);
    if (ret < 0)
        err_wrap(err, ret, "%s", chain.name);
out:
    gnutls_x509_privkey_deinit(secret);
    certificates_fini(&candidates);
    certificates_fini(&given);
    return ret;
}

int identity_load(const char *cert_file, const char *key_file, const struct certificates *cas,
                  const char *host, struct identity **out, struct err *err)
{
    struct buf chain = {0}, key = {0};
    int ret = pem_read(cert_file, &chain, err);

    if (ret == 0)
        ret = pem_read(key_file, &key, err);
    if (ret == 0)
        ret = identity_parse((struct pem_file){cert_file, &chain},
                             (struct pem_file){key_file, &key}, cas, host, out, err);
    buf_fini(&key);
    buf_fini(&chain);
    return ret;
}

void identity_free(struct identity *id)
{
    if (id == NULL)
        return;
    for (unsigned i = 0; i < id->n_chain; i++)
        gnutls_pcert_deinit(&id->chain[i]);
    for (unsigned i = 0; i < id->n_renewals; i++)
        gnutls_pcert_deinit(&id->renewals[i]);
    gnutls_privkey_deinit(id->key);
    free(id);
}
