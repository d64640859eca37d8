/* dump.c - runs `restic dump` until it has succeeded, or has stopped twice at the same damage. */
#include "ctl/offsite/restore/dump.h"

#include <fcntl.h>
#include <unistd.h>

#include "common/base/minmax.h"
#include "common/base/text.h"

static int on_output(void *dump, struct span bytes)
{
    struct dump *d = dump;
    size_t n_known = min_u64(bytes.len, d->n_passed - d->n_received);

    d->n_received += n_known;
    for (bytes = text_from(bytes, n_known); bytes.len > 0;) {
        ssize_t n = write(d->write_fd, bytes.data, bytes.len);

        if (n < 0)
            return -errno;
        d->n_passed = d->n_received += (uint64_t)n;
        bytes = text_from(bytes, (size_t)n);
    }
    return 0;
}

static int on_error(void *dump, struct span line)
{
    struct dump *d = dump;

    if (!restic_is_retrying(line) && restic_damage_in_line(line) != DAMAGE_NONE)
        err_set(&d->damage, 0, "%.*s", (int)line.len, line.data);
    return 0;
}

static int pass_file(struct dump *d)
{
    struct command_line c = d->repository->restic;
    struct retries retries = {0};
    bool was_damaged = false; /* once is no proof, since a prune may have moved the data */
    int rc;

    command_line_add(&c, "--no-lock", "--quiet", "dump", d->backup_id, d->path, NULL);
    do {
        struct restic_listener l = {NULL, on_output, on_error, d, retries_idle_limit_s(&retries)};
        uint64_t n_before = d->n_passed;
        bool is_damaged;

        d->n_received = 0;
        d->damage = (struct err){0};
        rc = restic_run(&c, l, &d->why);
        is_damaged = rc == RESTIC_FAILED && d->damage.msg[0] != '\0';
        if (is_damaged && was_damaged && d->n_passed == n_before)
            return err_set(&d->why, -EBADMSG, "%s", d->damage.msg);
        was_damaged = is_damaged;
        retries.n = d->n_passed > n_before ? 0 : retries.n;
    } while (rc < 0 && (rc = retries_wait(&retries, rc, &d->why)) == 0);
    return rc > 0 ? RESTIC_FAILED : rc;
}

static void *run(void *dump)
{
    struct dump *d = dump;

    d->rc = pass_file(d);
    close(d->write_fd);
    return NULL;
}

int dump_start(struct dump *d)
{
    int ends[2], code;

    if (pipe2(ends, O_CLOEXEC) < 0)
        return -errno;
    d->fd = ends[0];
    d->write_fd = ends[1];
    code = pthread_create(&d->thread, NULL, run, d);
    if (code != 0) {
        close(ends[0]);
        close(ends[1]);
    }
    return -code;
}

int dump_finish(struct dump *d, struct err *err)
{
    close(d->fd);
    pthread_join(d->thread, NULL);
    return d->rc < 0 && d->rc != -EPIPE ? err_set(err, d->rc, "%s", d->why.msg) : 0;
}
