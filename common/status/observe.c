/* observe.c - takes the surveys from which spare.h finds its trends. */
#include "common/status/observe.h"

#include "common/status/spare.h"

#define SURVEY_PAUSE_NS 100000000L

int observe(survey_fn *take, void *arg, struct survey *out, struct err *err)
{
    struct survey surveys[SPARE_SURVEYS_MAX] = {0};
    int rc = take(arg, &surveys[0], err);
    unsigned n = 1;

    for (; rc == 0 && spare_find_trends(surveys, n) && n < SPARE_SURVEYS_MAX; n++) {
        (void)nanosleep(&(struct timespec){.tv_nsec = SURVEY_PAUSE_NS}, NULL);
        surveys[n].repeats = &surveys[n - 1];
        rc = take(arg, &surveys[n], err);
    }
    *out = surveys[--n];
    out->repeats = NULL;
    while (n > 0)
        survey_fini(&surveys[--n]);
    return rc;
}
