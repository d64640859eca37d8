/* test_connection.c - a kvctl command has one client, however often it asks for it. */
#include "ctl/base/connection.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#include "tests/lib/unit/tiny_http.h"

/* The threads of a replaced client would outlive what ctl_close() frees. */
static void opening_again_keeps_the_client(void **state)
{
    int config = memfd_create("cluster.json", MFD_CLOEXEC);
    char path[32];
    struct ctl ctl = {.config_path = path}, first;
    struct err err;

    (void)state;
    snprintf(path, sizeof(path), "/proc/self/fd/%d", config);
    dprintf(config,
            "{\"nodes\":[{\"id\":\"a\",\"addr\":\"127.0.0.1:%u\"}],\"replication_factor\":1}",
            tiny_refusing_port());
    assert_int_equal(ctl_open_cluster(&ctl, &err), 0);
    first = ctl;
    assert_int_equal(ctl_open_cluster(&ctl, &err), 0);
    assert_ptr_equal(ctl.cluster, first.cluster);
    assert_ptr_equal(ctl.workers, first.workers);
    ctl_close(&ctl);
    close(config);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(opening_again_keeps_the_client),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
