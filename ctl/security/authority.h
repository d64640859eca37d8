/* authority.h - the cluster's own certificate authority: makes keys and signs certificates. */
#ifndef KVFS_CTL_SECURITY_AUTHORITY_H
#define KVFS_CTL_SECURITY_AUTHORITY_H

#include "common/tls/renewals.h"
#include "ctl/base/new_file.h"

#define AUTHORITY_DAYS 7300U

struct key_pair {
    gnutls_x509_crt_t certificate;
    gnutls_x509_privkey_t key;
};

struct subject {
    const char *name;         /* also counts as a host, if it is fit for one */
    const char *const *hosts; /* DNS names and IP addresses */
    unsigned n_hosts;
    unsigned days;              /* 0: CERTIFICATE_DAYS, with renewals */
    gnutls_x509_crt_t previous; /* unless NULL, its hosts are kept */
};

/* All return 0 or -errno. The caller finishes *out, which starts as {0}, in either case. */
int authority_create(struct key_pair *out, struct err *err);
/* Loads the key, and the certificate in ca_file that belongs to it. Blocks on the disk. */
int authority_load(const char *ca_file, const char *key_file, struct key_pair *out,
                   struct err *err);
/*
 * Makes a server certificate, and its key with any renewals: NAME.pem and NAME.key beside a file,
 * not written yet.
 */
int authority_issue(const struct key_pair *ca, const struct subject *subject, const char *beside,
                    struct new_file out[2], struct err *err);
/* Refuses a name that is not fit for the files NAME.pem and NAME.key. */
int authority_check_name(const char *name, struct err *err);

/* Appends both as PEM. Failure shows in the buffers' err. */
void key_pair_export(const struct key_pair *pair, struct buf *certificate, struct buf *key);
void key_pair_fini(struct key_pair *pair);

#endif
