/*
 * spindle.c - spindle IMAGE FILE mounts over FILE a view of IMAGE that is as slow as a spinning
 * disk, for use under a loop device. It serves one request at a time, and stays in the foreground.
 *
 * It begins at full speed. SIGUSR1 makes it slow, and SIGUSR2 fast again. A flush takes its time,
 * but does not sync IMAGE.
 */
#define FUSE_USE_VERSION 31
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#define BYTES_PER_US 150
#define READ_SEEK_US 10000
#define WRITE_SEEK_US 4000 /* the disk's cache reorders writes */
#define FLUSH_US 8000
#define SKIP_MAX (512 << 10) /* a shorter gap passes under the head, without a seek */
#define CATCH_UP_US 5000

static int image;
static volatile sig_atomic_t is_slow;

static void set_speed(int signal_number)
{
    is_slow = signal_number == SIGUSR1;
}

/* Makes up for oversleeping, so that a loaded machine does not slow the disk further. */
static void spend(int64_t us)
{
    static int64_t due_us;
    struct timespec now;
    int64_t now_us;

    clock_gettime(CLOCK_MONOTONIC, &now);
    now_us = (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
    due_us = (now_us - due_us > CATCH_UP_US ? now_us : due_us) + (is_slow ? us : 0);
    if (due_us > now_us)
        usleep((useconds_t)(due_us - now_us));
}

static void transfer(off_t offset, size_t len, int64_t seek_us)
{
    static off_t head;
    off_t gap = offset - head;

    spend((gap >= 0 && gap < SKIP_MAX ? gap / BYTES_PER_US : seek_us) +
          (int64_t)len / BYTES_PER_US);
    head = offset + (off_t)len;
}

static int on_getattr(const char *path, struct stat *st, struct fuse_file_info *file)
{
    (void)path, (void)file;
    return fstat(image, st) < 0 ? -errno : 0;
}

static int on_open(const char *path, struct fuse_file_info *file)
{
    (void)path;
    file->direct_io = 1;
    return 0;
}

static int on_read(const char *path, char *bytes, size_t len, off_t offset,
                   struct fuse_file_info *file)
{
    ssize_t n;

    (void)path, (void)file;
    transfer(offset, len, READ_SEEK_US);
    n = pread(image, bytes, len, offset);
    return n < 0 ? -errno : (int)n;
}

static int on_write(const char *path, const char *bytes, size_t len, off_t offset,
                    struct fuse_file_info *file)
{
    ssize_t n;

    (void)path, (void)file;
    transfer(offset, len, WRITE_SEEK_US);
    n = pwrite(image, bytes, len, offset);
    return n < 0 ? -errno : (int)n;
}

static int on_fsync(const char *path, int data_only, struct fuse_file_info *file)
{
    (void)path, (void)data_only, (void)file;
    spend(FLUSH_US);
    return 0;
}

int main(int argc, char **argv)
{
    static const struct fuse_operations operations = {.getattr = on_getattr,
                                                      .open = on_open,
                                                      .read = on_read,
                                                      .write = on_write,
                                                      .fsync = on_fsync};

    if (argc != 3) {
        fputs("usage: spindle IMAGE FILE\n", stderr);
        return 2;
    }
    image = open(argv[1], O_RDWR);
    if (image < 0) {
        perror(argv[1]);
        return 1;
    }
    signal(SIGUSR1, set_speed);
    signal(SIGUSR2, set_speed);
    return fuse_main(4, ((char *[]){argv[0], "-f", "-s", argv[2], NULL}), &operations, NULL);
}
