/*
 * identity.h - what a server presents in a handshake: its key, its certificate, and the renewals of
 * that (renewals.h).
 *
 * An identity is immutable, so any thread may use it. Functions return 0 or -errno, and err names
 * the file.
 */
#ifndef KVFS_COMMON_TLS_IDENTITY_H
#define KVFS_COMMON_TLS_IDENTITY_H

#include "common/tls/renewals.h"

#define IDENTITY_CHAIN_MAX 16U

enum identity_renewal {
    RENEWAL_MANUAL,  /* a user's own certificate, or one with a chosen lifetime */
    RENEWAL_MISSING, /* kvctl would add renewals if it issued the certificate again */
    RENEWAL_AUTOMATIC,
};

struct identity {
    gnutls_pcert_st chain[IDENTITY_CHAIN_MAX];
    unsigned n_chain;
    gnutls_pcert_st renewals[RENEWALS_MAX]; /* each replaces the whole chain */
    time_t due[RENEWALS_MAX];               /* of each renewal; ascending */
    unsigned n_renewals;
    gnutls_privkey_t key;
    enum identity_renewal renewal;
    time_t expires; /* of the last renewal, or of a certificate above it if that is earlier */
};

/* The contents of a PEM file, and its name for messages. Both are borrowed. */
struct pem_file {
    const char *name;
    const struct buf *text;
};

/*
 * Takes a chain, leaf first, and its key, which renewals may follow. Ignores renewals that do not
 * fit. Refuses an identity that has no valid certificate now. Unless host is NULL, also refuses
 * what a client that trusts `cas` would refuse for that name or IP address. The caller frees *out.
 */
int identity_parse(struct pem_file chain, struct pem_file key, const struct certificates *cas,
                   const char *host, struct identity **out, struct err *err);
/* The same from files. Blocks on the disk. */
int identity_load(const char *cert_file, const char *key_file, const struct certificates *cas,
                  const char *host, struct identity **out, struct err *err);
void identity_free(struct identity *id); /* accepts NULL */

/* Returns the *n_out certificates to present at this time, borrowed from id. Never blocks. */
gnutls_pcert_st *identity_chain_at(struct identity *id, time_t now, unsigned *n_out);
const char *identity_renewal_name(enum identity_renewal renewal); /* as in /status */

#endif
