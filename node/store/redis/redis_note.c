/* redis_note.c - what a node's data directory knows of its Redis. */
#include "node/store/redis/redis_note.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "node/store/data_dir.h"

#define NOTE_NAME "redis"
#define NOTE_LEN 160

static const char *const words[] = {"none", "open", "closed", "lost"};

int redis_note_read(const char *dir, struct redis_note *out)
{
    char path[4096], text[NOTE_LEN] = "", word[16] = "";
    struct redis_note n = {0};
    int fd;
    ssize_t len;

    (void)snprintf(path, sizeof(path), "%s/" NOTE_NAME, dir);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return errno == ENOENT ? 0 : -errno;
    len = read(fd, text, sizeof(text) - 1);
    close(fd);
    if (len < 0)
        return -EIO;
    if (sscanf(text, "1 %16" SCNx64 " %" SCNu64 " %16" SCNx64 " %15s %" SCNu64, &n.store, &n.life,
               &n.token, word, &n.seq) != 5)
        return -EBADMSG;
    for (unsigned i = REDIS_NOTE_OPEN; i <= REDIS_NOTE_LOST; i++)
        if (strcmp(word, words[i]) == 0)
            n.state = (enum redis_note_state)i;
    if (n.state == REDIS_NOTE_NONE)
        return -EBADMSG;
    *out = n;
    return 0;
}

/* seq has a fixed width, so that advancing it never changes the file's size. */
static size_t format(char text[NOTE_LEN], const struct redis_note *n)
{
    return (size_t)snprintf(text, NOTE_LEN,
                            "1 %016" PRIx64 " %" PRIu64 " %016" PRIx64 " %s %020" PRIu64 "\n",
                            n->store, n->life, n->token, words[n->state], n->seq);
}

int redis_note_write(const char *dir, const struct redis_note *n, int *fd)
{
    char text[NOTE_LEN];
    int dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC), err;

    if (dir_fd < 0)
        return -errno;
    (void)format(text, n);
    err = data_dir_write(dir_fd, NOTE_NAME, text);
    if (err == 0 && fd != NULL && (*fd = openat(dir_fd, NOTE_NAME, O_WRONLY | O_CLOEXEC)) < 0)
        err = -errno;
    close(dir_fd);
    return err;
}

int redis_note_advance(int fd, const struct redis_note *n)
{
    char text[NOTE_LEN];
    size_t len = format(text, n);
    ssize_t n_written = pwrite(fd, text, len, 0);

    return n_written < 0 ? -errno : (size_t)n_written < len ? -EIO : 0;
}
