/*
 * fsbench: one operation on each of many 100-byte files in a directory.
 *
 * A file holds its number and a generation, so that read, which expects what overwrite wrote,
 * detects stale and swapped contents. unlink removes the names that rename gave. With --barrier,
 * the run ends with an fsync of the directory.
 */
#include <err.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "bench/load.h"

enum { FILE_LEN = 100 };
enum generation { CREATED, OVERWRITTEN };

struct sample {
    char name[32];
    char new_name[32];
    char data[FILE_LEN + 1];
};

static struct sample sample(long index, enum generation generation)
{
    struct sample s;

    (void)snprintf(s.name, sizeof s.name, "f%06ld", index);
    (void)snprintf(s.new_name, sizeof s.new_name, "g%06ld", index);
    (void)snprintf(s.data, sizeof s.data, "%c%0*ld", 'a' + (int)generation, FILE_LEN - 1, index);
    return s;
}

static void store(struct sample s, bool durable)
{
    int fd = open(s.name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);

    if (fd < 0 || write(fd, s.data, FILE_LEN) != FILE_LEN || (durable && fsync(fd) != 0) ||
        close(fd) != 0)
        err(1, "write %s", s.name);
}

static void op_create(long index)
{
    store(sample(index, CREATED), false);
}

static void op_create_fsync(long index)
{
    store(sample(index, CREATED), true);
}

static void op_overwrite(long index)
{
    store(sample(index, OVERWRITTEN), false);
}

static void op_read(long index)
{
    struct sample s = sample(index, OVERWRITTEN);
    char data[2 * FILE_LEN];
    size_t len = 0;
    ssize_t n;
    int fd = open(s.name, O_RDONLY | O_CLOEXEC);

    if (fd < 0)
        err(1, "open %s", s.name);
    while ((n = read(fd, data + len, sizeof data - len)) > 0)
        len += (size_t)n;
    if (n < 0 || close(fd) != 0)
        err(1, "read %s", s.name);
    if (len != FILE_LEN || memcmp(data, s.data, FILE_LEN) != 0)
        errx(1, "read %s: wrong contents", s.name);
}

static void op_stat(long index)
{
    struct sample s = sample(index, OVERWRITTEN);
    struct stat st;

    if (stat(s.name, &st) != 0)
        err(1, "stat %s", s.name);
    if (st.st_size != FILE_LEN)
        errx(1, "stat %s: wrong size", s.name);
}

static void op_rename(long index)
{
    struct sample s = sample(index, OVERWRITTEN);

    if (rename(s.name, s.new_name) != 0)
        err(1, "rename %s", s.name);
}

static void op_unlink(long index)
{
    struct sample s = sample(index, OVERWRITTEN);

    if (unlink(s.new_name) != 0)
        err(1, "unlink %s", s.new_name);
}

static void sync_directory(void)
{
    int fd = open(".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (fd < 0 || fsync(fd) != 0 || close(fd) != 0)
        err(1, "fsync of the directory");
}

static const struct {
    const char *name;
    load_op *op;
} operations[] = {
    {"create", op_create},       {"create+fsync", op_create_fsync},
    {"overwrite", op_overwrite}, {"read", op_read},
    {"stat", op_stat},           {"rename", op_rename},
    {"unlink", op_unlink},
};

int main(int argc, char **argv)
{
    bool barrier = argc > 1 && strcmp(argv[1], "--barrier") == 0;

    if (barrier) {
        argc--;
        argv++;
    }
    if (argc != 6)
        errx(2, "usage: fsbench [--barrier] DIRECTORY OPERATION " LOAD_USAGE);
    if (chdir(argv[1]) != 0)
        err(1, "%s", argv[1]);
    for (size_t i = 0; i < sizeof operations / sizeof *operations; i++) {
        if (strcmp(argv[2], operations[i].name) == 0) {
            load_run(argv + 3, NULL, operations[i].op, barrier ? sync_directory : NULL);
            return 0;
        }
    }
    errx(2, "unknown operation '%s'", argv[2]);
}
