/* policy.c - parses a job's policy, and stores it under its own key (docs/internals/formats.md). */
#include "ctl/offsite/job/policy.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/text.h"
#include "ctl/base/mounted.h"
#include "ctl/base/small_key.h"
#include "ctl/offsite/pattern.h"

#define KEEP_MAX 100000U
#define MINUTES_PER_DAY (24U * 60U)
#define VERSION 1U
#define KEY_PREFIX span_of("\0job/", 5)

const char *const keep_rule_names[N_KEEP_RULES] = {"last",   "hourly",  "daily",
                                                   "weekly", "monthly", "yearly"};

/* --- options --- */

static int parse_rule(struct span rule, struct retention *out, struct err *err)
{
    struct span count = rule, name = text_until(&count, '=');
    uint64_t n;

    for (unsigned i = 0; i < N_KEEP_RULES; i++) {
        if (!text_is(name, keep_rule_names[i]) || !text_number(count, KEEP_MAX, &n) || n == 0)
            continue;
        if (out->counts[i] != 0)
            return err_set(err, EXIT_USAGE, "--keep: %s is given twice", keep_rule_names[i]);
        out->counts[i] = (uint32_t)n;
        return 0;
    }
    return err_set(err, EXIT_USAGE,
                   "--keep: '%.*s' is not last=N, hourly=N, daily=N, weekly=N, monthly=N or "
                   "yearly=N, with N from 1 to %u",
                   (int)rule.len, rule.data, KEEP_MAX);
}

int retention_parse(struct span text, struct retention *out, struct err *err)
{
    int rc;

    *out = (struct retention){.kind = text_is(text, KEEP_ALL) ? RETAIN_ALL : RETAIN_BY_COUNTS};
    if (out->kind == RETAIN_ALL)
        return 0;
    do
        rc = parse_rule(text_trim(text_until(&text, ',')), out, err);
    while (rc == 0 && text.len > 0);
    return rc;
}

struct retention_text retention_text(const struct retention *r)
{
    struct retention_text out = {""};

    if (r->kind == RETAIN_ALL)
        return (struct retention_text){KEEP_ALL};
    for (unsigned i = 0; i < N_KEEP_RULES; i++) {
        size_t len = strlen(out.text);

        if (r->counts[i] != 0)
            snprintf(out.text + len, sizeof(out.text) - len, "%s%s=%u", len > 0 ? "," : "",
                     keep_rule_names[i], r->counts[i]);
    }
    return out;
}

bool schedule_parse(struct span text, struct schedule *out)
{
    struct span minutes = text, hours = text_until(&minutes, ':');
    uint64_t hour, minute;

    if (!text_number(hours, 23, &hour) || minutes.len != 2 || !text_number(minutes, 59, &minute))
        return false;
    *out = (struct schedule){SCHEDULE_DAILY, (uint16_t)(hour * 60 + minute)};
    return true;
}

static int set_patterns(struct excluded_patterns *out, struct span list, struct err *err)
{
    if (list.len > sizeof(out->list))
        return err_set(err, EXIT_USAGE, "--exclude: the patterns have over %u bytes in all",
                       PATTERNS_LEN_MAX);
    for (struct span rest = list; rest.len > 0;) {
        struct span pattern = text_until(&rest, '\0');

        if (pattern_check(pattern, err) < 0)
            return err_wrap(err, EXIT_USAGE, "--exclude '%.200s'", (const char *)pattern.data);
    }
    *out = (struct excluded_patterns){.is_set = true, .len = list.len};
    if (list.len > 0)
        memcpy(out->list, list.data, list.len);
    return 0;
}

/* Other options take a path on a mount, but as a pattern it would match nothing. */
static int refuse_mount_path(const char *pattern, struct err *err)
{
    const char *path = pattern + (pattern[0] == '!');
    struct mounted found = {0};
    int rc = EXIT_OK;

    if (path[0] == '/' && mounted_find(path, &found, &(struct err){0}) == 1 &&
        !span_eq(buf_span(&found.key), span_str(path + 1)))
        rc = err_set(err, EXIT_USAGE,
                     "--exclude '%.150s' is a path on a mount, but a pattern begins at the "
                     "cluster's root; write '/%.*s', or '/\\%.100s' if that is what you mean",
                     pattern, (int)min_u64(found.key.len, 100), found.key.data, path + 1);
    buf_fini(&found.key);
    return rc;
}

static int parse_exclusions(struct policy *out, const struct ctl *ctl, struct err *err)
{
    bool starts_anew = ctl_option(ctl, "exclude-nothing") != NULL;
    struct buf list = {0};
    const char *pattern;
    int rc = EXIT_OK;

    if (ctl_option(ctl, "exclude-caches") != NULL)
        out->caches = CACHES_EXCLUDED;
    else if (starts_anew)
        out->caches = CACHES_SAVED;
    if (ctl_option(ctl, "exclude") == NULL && !starts_anew)
        return 0;
    for (size_t at = 0;
         rc == EXIT_OK && (pattern = ctl_option_next(ctl, "exclude", &at)) != NULL;) {
        buf_add(&list, pattern, strlen(pattern) + 1);
        rc = refuse_mount_path(pattern, err);
    }
    if (rc == EXIT_OK)
        rc = list.err < 0 ? err_set(err, EXIT_USAGE, "out of memory")
                          : set_patterns(&out->excluded, buf_span(&list), err);
    buf_fini(&list);
    return rc;
}

int policy_parse_options(struct policy *out, const struct ctl *ctl, struct err *err)
{
    const char *keep = ctl_option(ctl, "keep");
    bool skips = ctl_option(ctl, "sparse") != NULL, reads = ctl_option(ctl, "dense") != NULL;

    if (skips && reads)
        return err_set(err, EXIT_USAGE, "--sparse cannot be combined with --dense");
    if (skips || reads)
        out->holes = skips ? HOLES_SKIPPED : HOLES_READ;
    if (parse_exclusions(out, ctl, err) != 0)
        return EXIT_USAGE;
    return keep != NULL ? retention_parse(span_str(keep), &out->keep, err) : 0;
}

void policy_fill(struct policy *p, const struct policy *other)
{
    if (p->keep.kind == RETAIN_UNCHOSEN)
        p->keep = other->keep;
    if (p->holes == HOLES_UNSET)
        p->holes = other->holes;
    if (p->schedule.kind == SCHEDULE_UNSET)
        p->schedule = other->schedule;
    if (p->caches == CACHES_UNSET)
        p->caches = other->caches;
    if (!p->excluded.is_set)
        p->excluded = other->excluded;
}

/* --- the record --- */

/* A record of 0.11.0 or older ends before them. */
static bool decode_exclusions(struct cursor *c, struct policy *out)
{
    struct span list;

    if (cursor_left(c) == 0)
        return true;
    out->caches = cursor_u8(c);
    list = cursor_bytes16(c);
    return c->err == 0 && out->caches <= CACHES_EXCLUDED &&
           (list.len == 0 || list.data[list.len - 1] == 0) &&
           set_patterns(&out->excluded, list, NULL) == 0;
}

int policy_decode(struct span bytes, struct policy *out)
{
    struct cursor c = cursor_of(bytes);
    struct span keep;

    *out = (struct policy){0};
    if (bytes.len == 0)
        return 0;
    if (cursor_u8(&c) != VERSION)
        return -EPROTO;
    out->enabled_us = cursor_u64(&c);
    keep = cursor_bytes16(&c);
    out->holes = cursor_u8(&c);
    out->schedule.kind = cursor_u8(&c);
    out->schedule.minute = cursor_u16(&c);
    if (c.err != 0 || (keep.len > 0 && retention_parse(keep, &out->keep, NULL) != 0) ||
        out->holes > HOLES_SKIPPED || out->schedule.kind > SCHEDULE_DAILY ||
        out->schedule.minute >= MINUTES_PER_DAY || !decode_exclusions(&c, out))
        return -EBADMSG;
    return 0;
}

void policy_encode(struct buf *out, const struct policy *p)
{
    buf_u8(out, VERSION);
    buf_u64(out, p->enabled_us);
    buf_bytes16(out, span_str(retention_text(&p->keep).text));
    buf_u8(out, (uint8_t)p->holes);
    buf_u8(out, (uint8_t)p->schedule.kind);
    buf_u16(out, p->schedule.minute);
    buf_u8(out, (uint8_t)p->caches);
    buf_bytes16(out, policy_patterns(p));
}

static int name_key(struct buf *out, const char *job_name)
{
    buf_add_span(out, KEY_PREFIX);
    buf_add_str(out, job_name);
    return out->err;
}

int policy_read(struct cluster *cluster, const char *job_name, struct policy *out, struct err *err)
{
    struct buf key = {0}, value = {0};
    int rc = name_key(&key, job_name);

    if (rc == 0)
        rc = small_key_read(cluster, buf_span(&key), &value, err);
    if (rc == 0 && (rc = policy_decode(buf_span(&value), out)) < 0)
        err_set(err, rc, "they are damaged, or from a newer release");
    buf_fini(&key);
    buf_fini(&value);
    return rc < 0 ? err_wrap(err, rc, "cannot read the job's options") : 0;
}

int policy_write(struct cluster *cluster, const char *job_name, const struct policy *p,
                 struct err *err)
{
    struct buf key = {0}, value = {0};
    int rc = name_key(&key, job_name);

    policy_encode(&value, p);
    if (rc == 0)
        rc = value.err < 0 ? value.err
                           : small_key_write(cluster, buf_span(&key), buf_span(&value), err);
    buf_fini(&key);
    buf_fini(&value);
    return rc < 0 ? err_wrap(err, rc, "cannot record the job's options") : 0;
}
