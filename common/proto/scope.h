/* scope.h - what a token may do: the access rules for keys, listings and replica messages. Pure. */
#ifndef KVFS_COMMON_PROTO_SCOPE_H
#define KVFS_COMMON_PROTO_SCOPE_H

#include "common/proto/message.h"

#define SCOPE_PREFIX_MAX 255U
#define SCOPE_HIDES_RECORD "the key is a hard link to a file beyond the token's prefix"

/* Each role includes those before it. The numbers are stored. */
enum role { ROLE_NONE, ROLE_READ_ONLY, ROLE_READ_WRITE, ROLE_ADMIN };

/* {0} allows nothing. An admin has no prefix. */
struct scope {
    enum role role;
    uint8_t prefix_len;
    uint8_t prefix[SCOPE_PREFIX_MAX];
    uint64_t created_s; /* of its token, which sees no older entry of the trash */
};

const char *role_name(enum role role);

/* 0, or -EINVAL: the prefix is too long, has a NUL byte, or is given for an admin. */
int scope_init(struct scope *out, enum role role, struct span prefix);

static inline struct span scope_prefix(const struct scope *s)
{
    return span_of(s->prefix, s->prefix_len);
}

/* A removal in the second of the token's creation may have come before it. */
static inline uint64_t scope_trash_begins_us(const struct scope *s)
{
    if (s->role == ROLE_ADMIN)
        return 0;
    return s->created_s < UINT32_MAX ? (s->created_s + 1) * 1000000 : UINT64_MAX;
}

bool scope_allows_key(const struct scope *s, enum role needed, struct span key);
bool scope_allows_list(const struct scope *s, struct span prefix);
bool scope_allows_watch(const struct scope *s, struct span prefix);
/* Returns how much of a changed key an allowed watch may show; empty: none of it. */
struct span scope_watched_key(const struct scope *s, struct span key);
/* False for an alias whose home is beyond the scope, and for a snapshot's copy of one. */
bool scope_allows_record(const struct scope *s, const struct record *rec);
/* Returns such an alias without its notes, and with a made-up home that is beyond the scope too. */
struct record scope_conceal_alias(const struct scope *s, struct record alias);
bool scope_allows_message(const struct scope *s, const struct message *m);

#endif
