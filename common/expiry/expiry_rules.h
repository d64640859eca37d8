/*
 * expiry_rules.h - the rules by which old files are deleted: the value of EXPIRY_RULES_KEY
 * (docs/internals/expiry.md). Pure.
 *
 * A *list* is a sequence of encoded rules. Each rule belongs to the bucket of its prefix.
 */
#ifndef KVFS_COMMON_EXPIRY_EXPIRY_RULES_H
#define KVFS_COMMON_EXPIRY_EXPIRY_RULES_H

#include "common/expiry/file_age.h"
#include "common/proto/key_class.h"

#define EXPIRY_DAYS_MAX 36500U
#define EXPIRY_DATE_MAX 106650U /* the end of 2261; times in nanoseconds end soon after */
#define EXPIRY_ID_LEN_MAX 255U
/* A bucket's limits leave room for other buckets. The first is S3's. */
#define EXPIRY_BUCKET_RULES_MAX 1000U
#define EXPIRY_BUCKET_LEN_MAX (128U << 10)
#define EXPIRY_RULES_LEN_MAX (1U << 20)

struct expiry_rule {
    struct span prefix;  /* of keys; it has a slash */
    struct span id;      /* S3's name for the rule */
    uint32_t days;       /* the age at which it deletes, or else ... */
    uint32_t date;       /* ... the day from which any age will do. Both 0: it deletes no file */
    uint32_t abort_days; /* only to be shown: --s3-upload-ttl ends unfinished uploads by then */
    bool is_disabled;
    bool has_bare_prefix; /* S3's older form, without a Filter, which a client wants back */
};

static inline bool expiry_rule_deletes(const struct expiry_rule *r)
{
    return !r->is_disabled && (r->days > 0 || r->date > 0);
}

/* Returns the day on which the rule deletes a file that last changed then. */
uint64_t expiry_rule_due_day(const struct expiry_rule *r, int64_t changed_s,
                             const struct corrections *past, struct time_reading now);
/* True if the time is known, and that day has surely begun. */
bool expiry_rule_is_due(const struct expiry_rule *r, int64_t changed_s,
                        const struct corrections *past, struct time_reading now);

struct expiry_term {
    char text[sizeof("from 2030-01-31")];
};
/* Returns "30d", or the date as above; "-" if it has neither. */
struct expiry_term expiry_rule_term(const struct expiry_rule *r);

/* Appends a rule to a list. One without an id gets one. */
void expiry_rule_add(struct buf *list, const struct expiry_rule *rule);
/* c starts as a cursor of a sound list, from which *out borrows. False after the last. */
bool expiry_rule_next(struct cursor *c, struct expiry_rule *out);
int expiry_rules_check(struct span list); /* 0 if it is sound, or -EBADMSG */

struct expiry_rules {
    struct span list;        /* borrowed */
    struct corrections past; /* that have happened while there were rules */
};
/* Decodes the key's value, which may be empty. 0 or -EBADMSG. */
int expiry_rules_decode(struct span value, struct expiry_rules *out);

struct expiry_change {
    struct span prefix;                /* drops the rules that have it ... */
    bool drops_below;                  /* ... or begin with it */
    struct span added;                 /* a list */
    struct time_correction correction; /* to be added, too */
};
/*
 * Appends the key's value after the change. 0, -EALREADY: nothing changes; -ENOMEM, or -E2BIG,
 * which `why` explains.
 */
int expiry_rules_change(const struct expiry_rules *rules, const struct expiry_change *change,
                        struct buf *value, struct err *why);

/* Finds the rule that deletes the key at the lowest age on this day. False: none does. */
bool expiry_rules_find(struct span list, struct span key, uint64_t day, struct expiry_rule *out);
/*
 * Returns the first prefix with a rule that deletes, after all keys that begin with `after`. It
 * borrows from the list. An empty `after` is the beginning, and an empty result the end.
 */
struct span expiry_rules_next_prefix(struct span list, struct span after);

#endif
