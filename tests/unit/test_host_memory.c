/* test_host_memory.c - the memory that files of /proc and of both versions of cgroups allow. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/host/budgets.h"
#include "common/host/memory.h"

#define MEMINFO "MemTotal:   1000 kB\nMemFree: 1 kB\nMemAvailable:  800 kB\n"

static const struct fake_file {
    const char *path, *text;
} * fake_files;

FILE *__wrap_fopen64(const char *path, const char *mode);
FILE *__wrap_fopen64(const char *path, const char *mode)
{
    for (const struct fake_file *f = fake_files; f->path != NULL; f++) {
        if (strcmp(f->path, path) == 0) {
            FILE *stream = fmemopen(NULL, BUFSIZ, "w+");

            assert_true(fputs(f->text, stream) >= 0 && fseek(stream, 0, SEEK_SET) == 0);
            return stream;
        }
    }
    (void)mode;
    return NULL;
}

static void assert_memory(const struct fake_file *files, uint64_t total, uint64_t available)
{
    fake_files = files;
    assert_int_equal(host_memory().total, total);
    assert_int_equal(host_memory().available, available);
}

static void without_a_limit_the_machine_counts(void **state)
{
    const struct fake_file files[] = {{"/proc/meminfo", MEMINFO},
                                      {"/proc/self/cgroup", "0::/a\n"},
                                      {"/sys/fs/cgroup/a/memory.max", "max\n"},
                                      {0}};

    (void)state;
    assert_memory(files, 1024000, 819200);
}

static void the_tightest_ancestor_counts_without_its_cached_files(void **state)
{
    const struct fake_file files[] = {
        {"/proc/meminfo", MEMINFO},
        {"/proc/self/cgroup", "0::/a/b:c\n"},
        {"/sys/fs/cgroup/a/b:c/memory.high", "5000\n"},
        {"/sys/fs/cgroup/a/memory.max", "9000\n"},
        {"/sys/fs/cgroup/a/memory.current", "8000\n"},
        {"/sys/fs/cgroup/a/memory.stat", "anon 7700\ninactive_file 100\nactive_file 200\n"},
        {0}};

    (void)state;
    assert_memory(files, 5000, 1300);
}

static void a_container_of_version_1_has_its_limit_at_the_top(void **state)
{
    const struct fake_file files[] = {{"/proc/meminfo", MEMINFO},
                                      {"/proc/self/cgroup", "5:pids:/\n4:cpu,memory:/docker/1\n"},
                                      {"/sys/fs/cgroup/memory/memory.limit_in_bytes", "4096\n"},
                                      {"/sys/fs/cgroup/memory/memory.usage_in_bytes", "5000\n"},
                                      {0}};

    (void)state;
    assert_memory(files, 4096, 0);
}

static void version_1_reports_the_limit_of_a_hidden_ancestor(void **state)
{
    const struct fake_file files[] = {
        {"/proc/meminfo", MEMINFO},
        {"/proc/self/cgroup", "4:memory:/\n"},
        {"/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"},
        {"/sys/fs/cgroup/memory/memory.usage_in_bytes", "1000\n"},
        {"/sys/fs/cgroup/memory/memory.stat", "rss 1000\nhierarchical_memory_limit 4096\n"},
        {0}};

    (void)state;
    assert_memory(files, 4096, 3096);
}

static void cached_names_are_available_in_version_2(void **state)
{
    const struct fake_file files[] = {
        {"/proc/meminfo", MEMINFO "SReclaimable: 100 kB\n"},
        {"/proc/self/cgroup", "0::/\n"},
        {"/sys/fs/cgroup/memory.max", "9000\n"},
        {"/sys/fs/cgroup/memory.current", "8000\n"},
        {"/sys/fs/cgroup/memory.stat", "slab_reclaimable 6000\nslab_unreclaimable 500\n"},
        {0}};

    (void)state;
    assert_memory(files, 9000, 7000);
}

static void kernel_memory_of_version_1_is_available_as_far_as_it_may_be_cache(void **state)
{
    struct fake_file files[] = {{"/proc/meminfo", MEMINFO "SReclaimable: 100 kB\n"},
                                {"/proc/self/cgroup", "4:memory:/\n"},
                                {"/sys/fs/cgroup/memory/memory.limit_in_bytes", "9000\n"},
                                {"/sys/fs/cgroup/memory/memory.usage_in_bytes", "8000\n"},
                                {"/sys/fs/cgroup/memory/memory.kmem.usage_in_bytes", "6000\n"},
                                {0}};

    (void)state;
    assert_memory(files, 9000, 7000);
    files[0].text = MEMINFO "SReclaimable: 1 kB\n";
    assert_memory(files, 9000, 2024);
}

static void a_stated_size_sets_the_budgets_and_counts_the_process(void **state)
{
    const struct fake_file files[] = {
        {"/proc/meminfo", "MemTotal: 8000000 kB\nMemAvailable: 7000000 kB\n"},
        {"/proc/self/status", "RssAnon:\t 5120 kB\nRssFile:\t 999 kB\nVmSwap:\t 1024 kB\n"},
        {0}};

    (void)state;
    memory_budgets_set_total(512 << 20);
    assert_memory(files, 512 << 20, 506 << 20);
    assert_int_equal(memory_budget(MEMORY_INDEX_BLOCKS), 4 << 20);
    memory_budgets_set_total(0);
    assert_int_equal(memory_budget(MEMORY_INDEX_BLOCKS), 16 << 20);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(without_a_limit_the_machine_counts),
        cmocka_unit_test(the_tightest_ancestor_counts_without_its_cached_files),
        cmocka_unit_test(a_container_of_version_1_has_its_limit_at_the_top),
        cmocka_unit_test(version_1_reports_the_limit_of_a_hidden_ancestor),
        cmocka_unit_test(cached_names_are_available_in_version_2),
        cmocka_unit_test(kernel_memory_of_version_1_is_available_as_far_as_it_may_be_cache),
        cmocka_unit_test(a_stated_size_sets_the_budgets_and_counts_the_process),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
