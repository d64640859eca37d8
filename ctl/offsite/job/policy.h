/*
 * policy.h - the options of a job that hold on every machine. The cluster stores them, so they name
 * no file or program. Calls that take a cluster block, and need an admin token.
 */
#ifndef KVFS_CTL_OFFSITE_JOB_POLICY_H
#define KVFS_CTL_OFFSITE_JOB_POLICY_H

#include "common/cluster/cluster.h"
#include "ctl/base/command.h"

#define KEEP_DEFAULT "last=3,daily=7,weekly=5,monthly=12"
#define KEEP_DEFAULT_LAST 3U
#define KEEP_ALL "all"
#define N_KEEP_RULES 6U
#define PATTERNS_LEN_MAX 4096U

/* clang-format off */
#define POLICY_OPTIONS(keep_fallback) \
    {.name = "keep", .value = "RULES", .fallback = (keep_fallback), \
     .help = "Keep the last backup of so many days, weeks and months, or `all`.", \
     .details = "The rules are `last`, `hourly`, `daily`, `weekly`, `monthly` and `yearly`, " \
                "as in `restic forget`."}, \
    {.name = "sparse", \
     .help = "Save large [sparse files](backups.md#sparse-files) without reading their holes.", \
     .details = "`restic restore` then cannot restore those files."}, \
    {.name = "dense", .help = "Save sparse files like all others, which is the default."}, \
    {.name = "exclude", .value = "PATTERN", .bits = OPTION_REPEATS, \
     .help = "[Leave out](backups.md#leave-files-out) what this pattern of restic matches.", \
     .details = "Repeat it for several patterns, which together replace the job's."}, \
    {.name = "exclude-caches", \
     .help = "Leave out the contents of directories that have a `CACHEDIR.TAG`."}, \
    {.name = "exclude-nothing", \
     .help = "Drop the job's exclusions, apart from those that are given with this option."}
/* clang-format on */

/* Which backups a job keeps. {0}: nobody has chosen. */
struct retention {
    enum { RETAIN_UNCHOSEN, RETAIN_ALL, RETAIN_BY_COUNTS } kind;
    uint32_t counts[N_KEEP_RULES]; /* in the order of keep_rule_names; 0: the rule is not used */
};
extern const char *const keep_rule_names[N_KEEP_RULES];

/* Parses the value of --keep. 0 or EXIT_USAGE. */
int retention_parse(struct span text, struct retention *out, struct err *err);
struct retention_text {
    char text[128];
};
struct retention_text retention_text(const struct retention *r); /* empty if it is unchosen */

/* In each member, 0 means that it is not set. The numbers are stored. */
struct policy {
    struct retention keep;
    enum { HOLES_UNSET, HOLES_READ, HOLES_SKIPPED } holes;
    struct schedule {
        enum { SCHEDULE_UNSET, SCHEDULE_NO_TIMER, SCHEDULE_DAILY } kind;
        uint16_t minute; /* of the local day */
    } schedule;
    enum { CACHES_UNSET, CACHES_SAVED, CACHES_EXCLUDED } caches;
    struct excluded_patterns {
        bool is_set;
        size_t len;
        char list[PATTERNS_LEN_MAX]; /* each has passed pattern_check(), and has its NUL */
    } excluded;
    /* That of the job's entry in the backup table. With another, it belongs to an earlier job. */
    uint64_t enabled_us;
};

static inline struct span policy_patterns(const struct policy *p)
{
    return span_of(p->excluded.list, p->excluded.len);
}

/* Parses HH:MM. False, and *out is unchanged: it is no time of day. */
bool schedule_parse(struct span text, struct schedule *out);
/* Reads POLICY_OPTIONS into *out, which starts as {0}. 0 or EXIT_USAGE. */
int policy_parse_options(struct policy *out, const struct ctl *ctl, struct err *err);
/* Takes from `other` what is not set in *p. */
void policy_fill(struct policy *p, const struct policy *other);

/* No bytes are an empty policy, and further ones are ignored. 0, -EBADMSG or -EPROTO (newer). */
int policy_decode(struct span bytes, struct policy *out);
void policy_encode(struct buf *out, const struct policy *p);
/* 0, or -errno with a text in err. A job without a policy has an empty one. */
int policy_read(struct cluster *cluster, const char *job_name, struct policy *out, struct err *err);
int policy_write(struct cluster *cluster, const char *job_name, const struct policy *p,
                 struct err *err);

#endif
