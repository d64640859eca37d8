/* test_reserve.c - the file `reserve` takes space even where fallocate() sets none aside. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cmocka.h>

#include "node/store/disk/reserve.h"

#define DISK_LEN (96U << 20)
#define RESERVE_LEN (DISK_LEN / 8)

static enum { ONLY_EXTENDS, UNSUPPORTED } allocation;
static uint64_t free_len;

int __wrap_fallocate64(int fd, int mode, off_t offset, off_t len);
int __wrap_fstatvfs64(int fd, struct statvfs *out);

int __wrap_fallocate64(int fd, int mode, off_t offset, off_t len)
{
    (void)mode;
    errno = EOPNOTSUPP;
    return allocation == ONLY_EXTENDS ? ftruncate(fd, offset + len) : -1;
}

int __wrap_fstatvfs64(int fd, struct statvfs *out)
{
    (void)fd;
    *out = (struct statvfs){.f_frsize = 1, .f_blocks = DISK_LEN, .f_bavail = free_len};
    return 0;
}

static uint64_t allocated_len(const char *path)
{
    struct stat st;

    assert_int_equal(stat(path, &st), 0);
    return (uint64_t)st.st_blocks * 512;
}

static void the_file_is_written_instead_and_released_when_needed(void **state)
{
    char dir[] = "/tmp/test-reserve-XXXXXX", path[64];
    struct reserve *r;
    struct err err;

    (void)state;
    assert_non_null(mkdtemp(dir));
    (void)snprintf(path, sizeof(path), "%s/reserve", dir);
    assert_int_equal(reserve_open(dir, &r, &err), 0);
    for (allocation = ONLY_EXTENDS; allocation <= UNSUPPORTED; allocation++) {
        free_len = DISK_LEN;
        for (unsigned i = 0; i < 3; i++)
            reserve_tend(r);
        assert_in_range(allocated_len(path), RESERVE_LEN, RESERVE_LEN + (1U << 20));
        free_len = 0;
        reserve_yield(r);
        assert_in_range(allocated_len(path), 0, 4096);
        assert_true(reserve_suffices(r, 4));
        assert_in_range(allocated_len(path), 0, 4096);
    }
    reserve_close(r);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(rmdir(dir), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_file_is_written_instead_and_released_when_needed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
