/* fuzz_status.c - a node's /status, from its bytes to the list of problems. */
#include <jansson.h>

#include "common/status/backup_jobs.h"
#include "common/status/spare.h"
#include "tests/fuzz/fuzz.h"
#include "tests/lib/unit/layouts.h"

static void check_json(const struct diagnosis *d, enum key_visibility keys)
{
    struct buf text = {0};
    struct json j = {.out = &text};
    json_t *document;

    json_begin(&j, '{');
    diagnosis_problems_json(d, keys, &j);
    json_end(&j, '}');
    document = json_loadb((const char *)text.data, text.len, 0, NULL);
    CLAIM(json_array_size(json_object_get(document, "problems")) == diagnosis_n_problems(d));
    json_decref(document);
    buf_fini(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct layout *l = test_layout((const char *const[]){"a", "b"}, 2, 1, RING_FNV1A_MIX, 2);
    struct survey s = {0};
    struct diagnosis d;
    json_t *jobs;

    CLAIM(survey_reset(&s, l) == 0);
    survey_read(&s, 0, (struct report_reader){.ring_source = "the test"}, span_of(data, size));
    survey_identify_cluster(&s, 0);
    (void)spare_find_trends(&s, 1);
    CLAIM(diagnosis_init(&d, l, s.reports, 0) == 0);
    CLAIM(!d.available && !d.may_stop[0]); /* the other node is down, whatever this one says */
    diagnosis_add_quotas(&d, &s, (struct span){0});
    jobs = s.reports[0].backups != NULL ? json_loads(s.reports[0].backups, 0, NULL) : NULL;
    backup_jobs_diagnose(jobs, &d);
    check_json(&d, KEYS_HIDDEN);
    check_json(&d, KEYS_SHOWN);
    json_decref(jobs);
    diagnosis_fini(&d);
    survey_fini(&s);
    layout_free(l);
    return 0;
}
