/* saved_policy.c - leaves out the dates of a policy, which mean nothing in another cluster. */
#include "ctl/backup/saved_policy.h"

#include <errno.h>
#include <inttypes.h>

#include "common/cluster/cluster_trash.h"
#include "common/proto/trash/policy.h"
#include "ctl/base/output.h"
#include "ctl/base/path.h"
#include "ctl/status/uptake.h"

#define SAVED_SERIAL (TRASH_SERIAL_OF_NEW + 1)

static int encode(struct buf *out, struct trash_policy p)
{
    struct buf exclusions = {0};
    struct trash_rule rule;
    int rc;

    for (struct cursor c = cursor_of(p.rules); trash_rule_next(&c, &rule);)
        if (rule.until_us == TRASH_FOR_EVER)
            trash_rule_add(&exclusions, rule);
    p.serial = SAVED_SERIAL;
    p.horizon_us = TRASH_POLICY_OF_NEW.horizon_us;
    p.rules = buf_span(&exclusions);
    if (p.mode == TRASH_OFF || p.rules.len > 0 ||
        (p.mode == TRASH_ON && p.keep_us != TRASH_KEEP_DEFAULT_US))
        trash_policy_encode(out, &p);
    rc = exclusions.err < 0 ? exclusions.err : out->err;
    buf_fini(&exclusions);
    return rc;
}

int saved_policy_read(struct cluster *c, struct read_args args, struct buf *out, struct err *why)
{
    struct read_result res = {0};
    struct trash_policy p;
    int rc;

    args.key = TRASH_POLICY_KEY;
    rc = cluster_read(c, &args, NULL, &res);
    if (rc == -EACCES) /* Only for 0.11.0: it has no trash. */
        rc = 0;
    else if (rc < 0)
        *why = res.why;
    else if ((rc = trash_policy_decode(value_span(res.value), &p)) < 0)
        err_set(why, rc, "the trash's policy is damaged, or of a later release");
    else
        rc = encode(out, p);
    read_result_fini(&res);
    return rc;
}

static int set_first(void *saved, const struct record *cur, struct value value, struct draft *next)
{
    (void)value;
    next->replaces = true;
    return record_is_live(cur) ? -EEXIST : value_copy(*(struct span *)saved, &next->value);
}

static void await_nodes(struct ctl *ctl)
{
    struct survey s = {};
    struct err why;

    if (uptake_await_policy(ctl, SAVED_SERIAL, false, &s, &why) < 0)
        output_warn("the trash's settings are stored, but may not apply yet: %s", why.msg);
    survey_fini(&s);
}

int saved_policy_restore(struct ctl *ctl, struct span saved)
{
    struct write_args args = {.key = TRASH_POLICY_KEY, .edit = set_first, .ctx = &saved};
    struct write_result res = {0};
    int rc = cluster_check_trash(ctl->cluster, &(struct err){0});

    if (rc == 0)
        rc = cluster_write(ctl->cluster, &args, NULL, &res);
    if (rc == 0)
        await_nodes(ctl);
    write_result_fini(&res);
    return rc;
}

void saved_policy_warn(struct span saved, const char *reason)
{
    struct trash_policy p = {0};
    struct trash_rule rule;

    (void)trash_policy_decode(saved, &p);
    if (p.mode == TRASH_OFF)
        output_warn("left out the setting trash off: %s", reason);
    else if (p.mode == TRASH_ON && p.keep_us != TRASH_KEEP_DEFAULT_US)
        output_warn("left out the setting trash keep %" PRIu64 "s: %s", p.keep_us / 1000000,
                    reason);
    for (struct cursor c = cursor_of(p.rules); trash_rule_next(&c, &rule);) {
        struct span path = path_shown(rule.path);

        output_warn("left out the setting trash exclude %.*s: %s", (int)path.len, path.data,
                    reason);
    }
}
