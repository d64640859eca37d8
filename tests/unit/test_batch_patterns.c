/* test_batch_patterns.c - a round's patterns select its files, and nothing that is in the way. */
#include <fnmatch.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/text.h"
#include "ctl/offsite/restore/batch.h"

#define N_PATHS 60
#define PATH_LEN 12
#define ROUND 2U

static int compare_paths(const void *a, const void *b)
{
    return strcmp(a, b);
}

static size_t count_shared(const char *a, const char *b)
{
    size_t n = 0;

    while (a[n] != '\0' && a[n] == b[n])
        n++;
    return n;
}

/* Returns how many different ones it has made. Every file is two levels deep. */
static size_t make_paths(char paths[N_PATHS][PATH_LEN], unsigned *seed)
{
    static const char letters[] = "ab*[\\.";
    size_t n = 0;

    for (size_t i = 0; i < N_PATHS; i++) {
        char *at = paths[i];

        for (int level = 0; level < 2; level++) {
            *at++ = '/';
            for (int len = 1 + rand_r(seed) % (level == 0 ? 2 : 4); len > 0; len--)
                *at++ = letters[rand_r(seed) % (level == 0 ? 3 : (int)strlen(letters))];
        }
        *at = '\0';
    }
    qsort(paths, N_PATHS, PATH_LEN, compare_paths);
    for (size_t i = 0; i < N_PATHS; i++) {
        if (n == 0 || strcmp(paths[n - 1], paths[i]) != 0)
            memmove(paths[n++], paths[i], PATH_LEN);
    }
    return n;
}

/* As in restic, a pattern also selects all that is below a directory. */
static bool is_selected(struct span options, const char *path)
{
    while (options.len > 0) {
        const char *pattern = (const char *)text_until(&options, '\0').data + strlen("--include=");

        if (fnmatch(pattern, path, FNM_PATHNAME | FNM_LEADING_DIR) == 0)
            return true;
    }
    return false;
}

static void check_batch(unsigned seed)
{
    char paths[N_PATHS][PATH_LEN];
    struct batch_file files[N_PATHS] = {0};
    size_t n = make_paths(paths, &seed), first = 1 + (size_t)rand_r(&seed) % 10, end = n - first;
    struct batch b = {.n_shared_after = count_shared(paths[end - 1], paths[end])};
    int percent_unwanted = rand_r(&seed) % 2 * 30, n_chosen = 0, n_patterns;
    struct buf options = {0};

    for (size_t i = first; i < end; i++) {
        struct batch_file *f = &files[i];

        f->path = (struct buf){.data = (uint8_t *)paths[i], .len = strlen(paths[i])};
        f->n_shared = count_shared(paths[i - 1], paths[i]);
        f->is_out_of_order = rand_r(&seed) % 20 == 0;
        f->state = rand_r(&seed) % 5 == 0 ? FILE_INCIDENTAL : FILE_PENDING;
        f->round = f->state == FILE_PENDING && rand_r(&seed) % 100 >= percent_unwanted ? ROUND : 0;
        n_chosen += f->round == ROUND;
        buf_add(&b.files, &f, sizeof(struct batch_file *));
    }
    n_patterns = batch_add_patterns(&b, ROUND, &options);
    assert_in_range(n_patterns, 1, n_chosen - (percent_unwanted == 0));
    for (size_t i = 0; i < n; i++) {
        if (i < first || i >= end || files[i].state != FILE_INCIDENTAL)
            assert_int_equal(is_selected(buf_span(&options), paths[i]), files[i].round == ROUND);
    }
    buf_fini(&options);
    buf_fini(&b.files);
}

static void patterns_select_exactly_the_files_of_their_round(void **state)
{
    (void)state;
    for (unsigned seed = 1; seed <= 2000; seed++)
        check_batch(seed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(patterns_select_exactly_the_files_of_their_round),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
