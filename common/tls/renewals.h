/*
 * renewals.h - the series of certificates with which a server renews its own.
 *
 * Some clients refuse a certificate that lasts long. So kvctl signs one for each year of the CA's
 * life in advance, all for the same key, and appends these *renewals* to the key's file.
 *
 *     ID.pem     |=======.......|
 *     renewal 1      |...====.......|          = served     . valid, for clients with wrong clocks
 *     renewal 2          |...====.......|
 *
 * Nothing here blocks, allocates for the caller, or reads the clock.
 */
#ifndef KVFS_COMMON_TLS_RENEWALS_H
#define KVFS_COMMON_TLS_RENEWALS_H

#include "common/tls/certificate.h"

#define AUTHORITY_NAME_PREFIX "kvfs CA " /* of the common name of each CA that kvctl makes */
#define CERTIFICATE_DAYS 825U            /* the most that Apple's systems accept */
#define RENEWAL_PERIOD_DAYS 365U
#define RENEWAL_DELAY_DAYS 200U /* a renewal is served once it has been valid for this long */
#define RENEWALS_MAX 20U

static_assert(RENEWAL_PERIOD_DAYS + RENEWAL_DELAY_DAYS < CERTIFICATE_DAYS, "the series has no gap");

/* Returns from when a renewal is served. */
time_t renewal_due(gnutls_x509_crt_t renewal);
/*
 * True if `next` may take over from `previous` before that expires. It must have the same key,
 * issuer and hosts, and a signature of one of the CAs, so that it never displaces a user's own.
 */
bool renewal_follows(gnutls_x509_crt_t previous, gnutls_x509_crt_t next,
                     const struct certificates *cas);
/* True if kvctl has issued this certificate for the default period, as it does with renewals. */
bool renewal_is_expected(gnutls_x509_crt_t certificate);

#endif
