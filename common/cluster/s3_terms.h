/* s3_terms.h - what S3 credentials have beyond the role and prefix of any token. Pure. */
#ifndef KVFS_COMMON_CLUSTER_S3_TERMS_H
#define KVFS_COMMON_CLUSTER_S3_TERMS_H

#include "common/base/token.h"
#include "common/proto/scope.h"

#define PREFIX_LIST_LEN_MAX 1024U

/* Prefixes that a scope can hold, each as by buf_bytes16(). {0} is empty. */
struct prefix_list {
    uint16_t len;
    uint8_t bytes[PREFIX_LIST_LEN_MAX];
};

/* 0, -EINVAL: it is empty, or no scope can hold it; -E2BIG: the list is full. */
int prefix_list_add(struct prefix_list *l, struct span prefix);
/* Steps through a list; *at starts as 0. Returns a borrowed prefix, or an empty span at the end. */
struct span prefix_list_next(const struct prefix_list *l, size_t *at);
/* Returns the first prefix of the list that begins the key; empty: none. */
struct span prefix_list_find(const struct prefix_list *l, struct span key);

/* {0} is a bearer token. */
struct s3_terms {
    char secret[SECRET_KEY_SIZE];
    struct prefix_list more_prefixes; /* beside the scope's, each in another bucket */
    /* The role is read-only, so a write is refused wherever nobody has thought of this flag. */
    bool appends;
    struct prefix_list exceptions; /* where they may replace and delete, too */
};

/* True for SECRET_KEY_LEN_MIN to SECRET_KEY_SIZE - 1 printable ASCII characters. */
bool s3_secret_is_valid(struct span secret);
/* True if these are only a secret such as token_generate_s3() makes, which any release can read. */
bool s3_terms_are_plain(const struct s3_terms *t);
void s3_terms_encode(struct buf *out, const struct s3_terms *t);
/* Decodes the terms that go with this scope. 0 or -EBADMSG. */
int s3_terms_decode(struct cursor *c, const struct scope *scope, struct s3_terms *out);

/* Returns "BUCKET/" of a key or prefix; empty: it has no slash. */
struct span s3_bucket_of(struct span key);
/* Returns the credentials' scope in the key's bucket; `first` itself if they have no other. */
struct scope s3_terms_scope(const struct s3_terms *t, const struct scope *first, struct span key);

#endif
