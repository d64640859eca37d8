/* test_release.c - which versions are too old, and the refusal to reload a mount of one. */
#include "common/proto/release.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "common/proto/version.h"
#include "fs/base/reload.h"

static bool is_too_old(const char *version)
{
    return release_is_too_old(release_of_version(version));
}

static void versions_are_compared_as_numbers(void **state)
{
    (void)state;
    assert_true(is_too_old("0.1.0") && is_too_old("0.9.0") && is_too_old("0.10.0"));
    assert_false(is_too_old("0.11.0") || is_too_old(KVFS_VERSION));
    assert_true(release_is_at_least(release_of_version("1.0.0"), release_of_version("0.12.3")));
    assert_int_equal(release_of_version(""), RELEASE_UNKNOWN);
    assert_int_equal(release_of_version("0.x"), RELEASE_UNKNOWN);
}

/* A plain directory answers the ioctl with ENOTTY, which shows that the reload was begun. */
static int reload_of(const char *version, struct err *why)
{
    char top[] = "/tmp/kvfs-release-XXXXXX", control[64], path[80];
    FILE *file;
    int err;

    assert_non_null(mkdtemp(top));
    (void)snprintf(control, sizeof(control), "%s/.kvfs", top);
    (void)snprintf(path, sizeof(path), "%s/version", control);
    assert_int_equal(mkdir(control, 0700), 0);
    file = fopen(path, "we");
    assert_non_null(file);
    assert_true(fprintf(file, "%s\n", version) > 0 && fclose(file) == 0);
    err = reload_mount(top, why);
    assert_true(unlink(path) == 0 && rmdir(control) == 0 && rmdir(top) == 0);
    return err;
}

static void an_old_mount_is_refused_before_its_hand_over(void **state)
{
    struct err why;

    (void)state;
    assert_int_equal(reload_of("0.10.0", &why), -EPROTONOSUPPORT);
    assert_non_null(strstr(why.msg, "kvfs 0.10.0, which is too old; unmount it"));
    assert_int_equal(reload_of("0.11.0", &why), -ENOTTY);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(versions_are_compared_as_numbers),
        cmocka_unit_test(an_old_mount_is_refused_before_its_hand_over),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
