/* item_value.c - a value that ends early is an error, so the loader stores no part of it. */
#include "ctl/offsite/restore/item_value.h"

#include <string.h>
#include <unistd.h>

#include "common/base/minmax.h"
#include "ctl/base/stop.h"
#include "ctl/offsite/job/sparse_files.h"

#define LACKING "the backup lacks it"
#define PARTIAL "the backup has only a part of it"

static int set_damaged(struct item_value *v, const char *reason)
{
    item_set_unreadable(v->item, reason);
    return -EBADMSG;
}

/* Finds out why there are no more bytes. */
static int explain_end(struct item_value *v)
{
    struct err why = {0};
    int rc = 0;

    if (v->kind == VALUE_IN_DUMP) {
        rc = dump_finish(&v->dump, &why);
        v->kind = VALUE_IN_MEMORY;
    }
    if (rc == 0 || rc == -EBADMSG)
        return set_damaged(v, rc == 0 ? PARTIAL : why.msg);
    *v->load->err = why;
    return rc;
}

static int read_chunk(struct item_value *v)
{
    size_t len = min_u64(v->item->entry.member.rec.size - v->offset, CHUNK_SIZE);

    if (len > 0 && buf_reserve(&v->chunk, len) == NULL)
        return -ENOMEM;
    while (v->chunk.len < len) {
        ssize_t n = read(v->fd, v->chunk.data + v->chunk.len, len - v->chunk.len);

        if (n < 0)
            return err_set(v->load->err, -EIO, "cannot read the local copy: %s", strerror(errno));
        if (n == 0)
            return explain_end(v);
        v->chunk.len += (size_t)n;
    }
    return 0;
}

static int next_chunk(void *value, uint64_t *offset, struct span *bytes)
{
    struct item_value *v = value;
    int rc = stop_check(v->load->err);

    if (rc < 0 || v->offset == v->item->entry.member.rec.size)
        return rc;
    if (v->chunk.len == 0 && (rc = read_chunk(v)) < 0)
        return rc;
    *offset = v->offset;
    *bytes = buf_span(&v->chunk);
    v->offset += bytes->len;
    v->load->progress->done += bytes->len;
    buf_clear(&v->chunk); /* which keeps the bytes */
    return 1;
}

static int next_extent(void *value, uint64_t *offset, struct span *bytes)
{
    struct item_value *v = value;
    int rc = reader_data(v->archive, offset, bytes);
    uint64_t end = rc == 1 ? *offset + bytes->len : v->item->entry.member.rec.size;

    if (rc < 0)
        return explain_end(v);
    v->load->progress->done += end - v->offset;
    v->offset = end;
    return rc;
}

/* --- opening --- */

static int open_dump(struct item_value *v, const struct batch *batch, const char *backup_id,
                     const char *path)
{
    int rc;

    v->dump = (struct dump){batch->source->repository, backup_id, .path = path};
    rc = dump_start(&v->dump);
    if (rc == 0) {
        v->kind = VALUE_IN_DUMP;
        v->fd = v->dump.fd;
    }
    return rc;
}

static int open_archive(struct item_value *v, const struct batch *batch)
{
    int rc = open_dump(v, batch, v->item->archive->id, SPARSE_ARCHIVE);
    struct tar_member m;

    if (rc < 0)
        return rc;
    if (reader_new(v->fd, v->load->err, &v->archive) < 0 || reader_next(v->archive, &m) != 1 ||
        m.rec.size != v->item->entry.member.rec.size)
        return explain_end(v);
    return 0;
}

static int64_t time_ns(struct timespec t)
{
    return (int64_t)((uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec);
}

static int open_copy(struct item_value *v, const struct batch *batch)
{
    struct manifest_entry *e = &v->item->entry;
    int fd = batch_open(batch, &v->item->file);
    struct stat st;

    if (fd == -ENOENT)
        return set_damaged(v, LACKING);
    if (fd >= 0) {
        v->kind = VALUE_IN_COPY;
        v->fd = fd;
    }
    if (fd < 0 || fstat(fd, &st) < 0)
        return err_set(v->load->err, -EIO, "cannot open the local copy: %s",
                       strerror(fd < 0 ? -fd : errno));
    if (v->item->source == FROM_UNLISTED) {
        if (!item_check_size(v->item, (uint64_t)st.st_size))
            return -EBADMSG;
        manifest_take_stat(e, &(struct saved_stat){(uint64_t)st.st_size, time_ns(st.st_mtim),
                                                   time_ns(st.st_mtim), time_ns(st.st_atim)});
        e->member.lost = span_str("its change time");
    }
    return (uint64_t)st.st_size == e->member.rec.size ? 0 : set_damaged(v, PARTIAL);
}

static int open_file(struct item_value *v, const struct batch *batch)
{
    struct item *it = v->item;

    if (it->file.state == FILE_FETCHED)
        return open_copy(v, batch);
    if (it->file.state == FILE_DAMAGED) {
        it->verdict = ITEM_UNREADABLE;
        return -EBADMSG;
    }
    if (it->source == FROM_UNLISTED)
        return set_damaged(v, "restic cannot tell its size; give $TMPDIR room for it");
    return open_dump(v, batch, batch->source->backup_id, (const char *)it->file.path.data);
}

int item_value_open(struct item_value *v, struct item *it, const struct batch *batch,
                    const struct load *load)
{
    int rc = 0;

    *v = (struct item_value){.item = it, .load = load};
    switch (it->source) {
    case FROM_LINE:
        rc = buf_set(&v->chunk, it->entry.member.symlink);
        break;
    case FROM_FILE:
    case FROM_UNLISTED:
        rc = open_file(v, batch);
        rc = rc < 0 ? rc : read_chunk(v);
        break;
    case FROM_ARCHIVE:
        return open_archive(v, batch);
    case FROM_LINK:
        return 0;
    }
    return rc < 0 ? rc : manifest_check_digests(&it->entry, buf_span(&v->chunk));
}

struct value_source item_value_source(struct item_value *v)
{
    return (struct value_source){v->archive != NULL ? next_extent : next_chunk, v};
}

void item_value_close(struct item_value *v)
{
    if (v->archive != NULL)
        reader_free(v->archive);
    if (v->kind == VALUE_IN_DUMP)
        (void)dump_finish(&v->dump, NULL);
    else if (v->kind == VALUE_IN_COPY)
        close(v->fd);
    buf_fini(&v->chunk);
}
