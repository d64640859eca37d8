/*
 * fuzz_high_water.c - a high-water mark reads back as it was written. After any damage it reads as
 * the same, as corrupt or, if the file is empty, as absent; never as another position.
 *
 * Input: the fields of the position, then edits of the file.
 */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "node/store/disk/high_water.h"
#include "tests/fuzz/grammar.h"

#define FILE_LEN_MAX 512u

static struct rocks_position pick_position(struct input *in)
{
    struct rocks_position p = {.sequence = input_u64(in) | 1};

    p.flushed_logs = input_u64(in);
    p.oldest_log = input_u64(in);
    p.manifest.number = input_u64(in);
    p.manifest.len = input_u64(in);
    p.manifest.hash = input_u64(in);
    p.write_failed = input_u8(in) & 1;
    return p;
}

static bool equal(struct rocks_position a, struct rocks_position b)
{
    return a.sequence == b.sequence && a.flushed_logs == b.flushed_logs &&
           a.oldest_log == b.oldest_log && a.manifest.number == b.manifest.number &&
           a.manifest.len == b.manifest.len && a.manifest.hash == b.manifest.hash &&
           a.write_failed == b.write_failed;
}

/* Opens a mark in a file that is already unlinked, and returns a second descriptor of it. */
static int open_mark(struct high_water **out)
{
    char dir[] = "/dev/shm/kvfs-fuzz-XXXXXX", path[sizeof dir + sizeof HIGH_WATER_NAME];
    int fd;

    CLAIM(mkdtemp(dir) != NULL && high_water_open(dir, out) == 0);
    (void)snprintf(path, sizeof path, "%s/%s", dir, HIGH_WATER_NAME);
    fd = open(path, O_RDWR | O_CLOEXEC);
    CLAIM(fd >= 0 && unlink(path) == 0 && rmdir(dir) == 0);
    return fd;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    struct rocks_position written = pick_position(&in), found;
    struct buf bytes = {0};
    struct high_water *h;
    int fd = open_mark(&h), err;

    high_water_advance(h, written);
    CLAIM(high_water_read(h, &found) == 0 && equal(found, written));
    bytes.len = (size_t)pread(fd, buf_reserve(&bytes, FILE_LEN_MAX), FILE_LEN_MAX, 0);
    CLAIM(bytes.len < FILE_LEN_MAX);
    grammar_edit(&in, &bytes);
    CLAIM(ftruncate(fd, 0) == 0 && pwrite(fd, bytes.data, bytes.len, 0) == (ssize_t)bytes.len);
    err = high_water_read(h, &found);
    CLAIM(err == 0 ? equal(found, written) : err == (bytes.len == 0 ? -ENODATA : -EBADMSG));
    buf_fini(&bytes);
    high_water_close(h);
    close(fd);
    return 0;
}
