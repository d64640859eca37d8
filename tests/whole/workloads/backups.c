/* backups.c - an operator backs up the other workloads' files, and reads the archive. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "ctl/archive/reader.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/workloads/workload.h"

#define ARCHIVE "backup.tar"
#define BACKUPS_MAX 3U

struct backed_up {
    struct site site;
    unsigned n_backups;
    bool is_running; /* kvctl keeps its temporary name in a global variable */
};

static void read_value(struct reader *r, const struct tar_member *m, struct buf *out)
{
    struct span bytes;
    uint64_t offset;
    int got;

    assert(out->len == 0);
    memset(buf_reserve(out, m->rec.size + 1), 0, m->rec.size);
    out->len = m->rec.size;
    while ((got = reader_data(r, &offset, &bytes)) > 0)
        memcpy(out->data + offset, bytes.data, bytes.len);
    REQUIRE(BACKUPS, got == 0, "the archive is damaged");
}

/* 0, -ENOENT, or -EMLINK if it is a hard link, after which *key is the name that has the value. */
static int find(struct key *key, struct buf *out)
{
    int fd = open(ARCHIVE, O_RDONLY | O_CLOEXEC), got, result = -ENOENT;
    struct err why = {0};
    struct tar_member m;
    struct reader *r;

    REQUIRE(BACKUPS, fd >= 0 && reader_new(fd, &why, &r) == 0, "the archive cannot be opened");
    while ((got = reader_next(r, &m)) > 0 && !span_eq(m.key, span_str(key->text)))
        continue;
    REQUIRE(BACKUPS, got >= 0, "the archive is damaged: %s", why.msg);
    if (got > 0 && m.copy_of.len > 0) {
        *key = key_of("%.*s", (int)m.copy_of.len, (const char *)m.copy_of.data);
        result = -EMLINK;
    } else if (got > 0) {
        read_value(r, &m, out);
        result = 0;
    }
    reader_free(r);
    (void)close(fd);
    return result;
}

static int read_key(struct program *p, const char *key, struct buf *out)
{
    struct key name = key_of("%s", key);
    int err = find(&name, out);

    (void)snprintf(p->call, sizeof(p->call), "reading %s from the backup", key);
    return err == -EMLINK ? find(&name, out) : err;
}

/* An outage may prevent it. */
static bool back_up(struct backed_up *b)
{
    struct copy copy = {BACKUPS, vt_now(), .read = read_key};
    struct program *reader = program_new(NULL);
    bool is_done;

    b->is_running = true;
    is_done = kvctl(NULL, "backup " ARCHIVE) == 0;
    copy.ended_us = vt_now();
    reader->copy = &copy;
    if (is_done)
        workloads_check(reader);
    b->is_running = false;
    b->n_backups++;
    return is_done;
}

static void set_up(void *model, struct program *p)
{
    (void)model, (void)p;
}

static void step(void *model, struct program *p)
{
    struct backed_up *b = model;

    (void)p;
    if (!b->is_running && b->n_backups < BACKUPS_MAX && chance(100))
        (void)back_up(b);
}

static void check_at_end(void *model, struct program *p)
{
    (void)p;
    REQUIRE(BACKUPS, back_up(model), "no backup can be taken after the faults");
}

const struct workload backups = {"backups",
                                 AREA_SHARED,
                                 sizeof(struct backed_up),
                                 set_up,
                                 .step_over_http = step,
                                 .check_at_end = check_at_end};
