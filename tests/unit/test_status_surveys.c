/* test_status_surveys.c - how often kvctl asks (docs/internals/repair.md, "Missing copies"). */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/status/spare.h"
#include "ctl/status/backups.h"
#include "tests/lib/unit/layouts.h"

#define SURVEYS_MAX 16U

extern const struct command status_command;

static struct layout *layout;
static unsigned n_surveys, n_differing;

int __wrap_survey_take(struct ctl *ctl, struct survey *s, struct err *err);
void __wrap_survey_fini(struct survey *s);
void __wrap_survey_count_snapshots(const struct ctl *ctl, struct survey *s);
struct backups *__wrap_backups_fetch(struct ctl *ctl, const struct survey *s);

/* Two nodes, whose digests differ in the first n_differing surveys, each time in another way. */
int __wrap_survey_take(struct ctl *ctl, struct survey *s, struct err *err)
{
    static uint64_t groups[SURVEYS_MAX][2][DIGEST_GROUPS];
    static struct copies_report copies[SURVEYS_MAX][2][2];
    static struct node_report reports[SURVEYS_MAX][2];
    unsigned i = n_surveys++;

    (void)ctl, (void)err;
    assert_true(i < SURVEYS_MAX);
    assert_int_equal(s->repeats != NULL, i > 0); /* which asks for the groups */
    groups[i][0][0] = i < n_differing ? i + 1 : 0;
    for (unsigned node = 0; node < 2; node++) {
        copies[i][node][1 - node] = (struct copies_report){
            .has_digest = true, .digest = groups[i][node][0], .groups = groups[i][node]};
        reports[i][node] = (struct node_report){.state = STATE_UP, .copies = copies[i][node]};
    }
    s->layout = layout;
    s->reports = reports[i];
    return 0;
}

void __wrap_survey_fini(struct survey *s)
{
    (void)s;
}

void __wrap_survey_count_snapshots(const struct ctl *ctl, struct survey *s)
{
    (void)ctl, (void)s;
}

/* Ends the command before it reports. */
struct backups *__wrap_backups_fetch(struct ctl *ctl, const struct survey *s)
{
    (void)ctl, (void)s;
    return NULL;
}

static unsigned count_surveys(unsigned differing)
{
    layout = test_layout((const char *const[]){"a", "b"}, 2, 1, RING_FNV1A_MIX, 2);
    n_surveys = 0;
    n_differing = differing;
    assert_int_equal(status_command.run(NULL, NULL), -ENOMEM);
    layout_free(layout);
    return n_surveys;
}

static void kvctl_asks_up_to_eight_more_times_while_digests_differ(void **state)
{
    (void)state;
    assert_int_equal(count_surveys(0), 1);
    assert_int_equal(count_surveys(2), 3);
    assert_int_equal(count_surveys(SURVEYS_MAX), 9);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(kvctl_asks_up_to_eight_more_times_while_digests_differ),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
