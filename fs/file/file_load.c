/* file_load.c - fetches the base of an open file from the cluster: all of it, or its beginning. A
 * value too large for memory is fetched piece by piece into a temporary file. */
#include "fs/file/file.h"

#include <errno.h>
#include <string.h>

#include "common/base/limits.h"
#include "fs/core/core.h"

#define PIECE (4u << 20)
#define BLOCK (64u << 10) /* this many zeros become a hole */
#define TRIES_MAX 8       /* while other clients keep replacing the value */

void file_set_base_locked(struct fs *fs, struct file *f, struct ballot version, uint64_t size,
                          struct value *v)
{
    if (ballot_cmp(version, follow_pages(fs->follow, f->entry.inode).version) != 0)
        follow_mix_pages(fs->follow, f->entry.inode);
    file_drop_window_locked(f);
    f->version = version;
    f->base_size = size;
    f->loaded = size == v->len;
    content_set(&f->base, f->loaded ? *v : (struct value){0});
    f->clock = 0;
    if (!f->loaded && !f->window[0].coming && v->len > 0)
        f->window[0] = (struct chunk){.index = 0, .used = 1, .v = *v};
    else if (!f->loaded)
        value_fini(v);
    *v = (struct value){0};
}

/* --- piece by piece --------------------------------------------------------------------------- */

/* What is to be fetched, and was fetched but is not part of the file yet. */
struct load {
    struct ballot version; /* none: the newest */
    uint64_t value_id;     /* of that version; 0: not known */
    bool live;
    uint64_t size;
    struct value value;  /* fetched in one piece */
    struct content base; /* or in many */
    bool pieces;
};

static bool is_zero(struct span s)
{
    return s.len > 0 && s.data[0] == 0 && memcmp(s.data, s.data + 1, s.len - 1) == 0;
}

static int add_piece(struct content *c, struct span piece)
{
    uint64_t start = content_size(c);
    int err = 0;

    for (size_t at = 0; err == 0 && at < piece.len; at += BLOCK) {
        size_t n = piece.len - at < BLOCK ? piece.len - at : BLOCK;
        struct span block = span_of(piece.data + at, n);

        if (!is_zero(block))
            err = content_write(c, start + at, block);
    }
    return err == 0 ? content_truncate(c, start + piece.len) : err;
}

static void pin_load(struct load *l, const struct record *rec)
{
    if (ballot_is_none(l->version)) {
        l->version = rec->version;
        l->value_id = record_value_id(rec);
    }
}

/* Fetches one version in pieces. */
static int fetch_pieces(struct fs *fs, struct caller *who, struct span key, struct load *out)
{
    uint64_t off = 0;
    int err = 0;

    out->size = 1;
    while (err == 0 && off < out->size) {
        struct read_args args = {.key = key,
                                 .want_value = true,
                                 .offset = off,
                                 .length = PIECE,
                                 .pin = out->version,
                                 .pin_value = out->value_id};
        struct read_result res = {0};

        err = core_read(fs, who, &args, &res);
        out->live = err == 0 && record_is_live(&res.rec.rec);
        if (out->live) {
            pin_load(out, &res.rec.rec);
            out->size = res.rec.rec.size;
            if (res.value_offset != off || (res.value.len == 0 && off < out->size))
                err = -EIO;
            else
                err = add_piece(&out->base, value_span(res.value));
            off += res.value.len;
        } else {
            out->size = 0;
        }
        read_result_fini(&res);
    }
    out->pieces = true;
    return err;
}

static int fetch_large(struct fs *fs, struct caller *who, struct span key, struct load *out)
{
    bool newest = ballot_is_none(out->version);
    int err = fetch_pieces(fs, who, key, out);

    for (int i = 1; err == -ESTALE && newest && i < TRIES_MAX; i++) {
        content_fini(&out->base);
        out->version = BALLOT_NONE;
        out->value_id = 0;
        err = fetch_pieces(fs, who, key, out);
    }
    return err;
}

/* --- whole ------------------------------------------------------------------------------------ */

static int fetch_small(struct fs *fs, struct caller *who, struct span key, struct load *out)
{
    struct read_args args = {.key = key,
                             .want_value = true,
                             .length = READ_ALL,
                             .pin = out->version,
                             .pin_value = out->value_id};
    struct read_result res = {0};
    int err = core_read(fs, who, &args, &res);

    if (err == 0) {
        out->live = record_is_live(&res.rec.rec);
        pin_load(out, &res.rec.rec);
        out->size = res.rec.rec.size;
        out->value = res.value;
        res.value = (struct value){0};
    }
    read_result_fini(&res);
    return err;
}

static void take_pieces_locked(struct fs *fs, struct file *f, struct load *l)
{
    file_set_base_locked(fs, f, l->version, 0, &(struct value){0});
    content_move(&f->base, &l->base);
}

/* Fetches the whole base. The caller has set busy and holds the lock, which is released while
 * waiting. If somebody opens a newer version meanwhile, 0 is returned with nothing loaded: fetch
 * again. */
static int fetch_base_locked(struct fs *fs, struct caller *who, struct file *f)
{
    /* If part of a version was read already, the rest must come from the same one. */
    bool begun = f->clock > 0;
    bool large = f->base_size > fs->pool.each_max;
    struct load l = {.version = begun ? f->version : BALLOT_NONE,
                     .value_id = begun ? file_value_id_locked(f) : 0,
                     .base = {.pool = &fs->pool}};
    struct ballot before = f->version;
    struct buf key = {0};
    bool overtaken;
    int err;

    pthread_mutex_unlock(&f->lock);
    err = inode_last_key(fs->inodes, f->entry.inode, &key);
    if (err == 0)
        err = (large ? fetch_large : fetch_small)(fs, who, buf_span(&key), &l);
    buf_fini(&key);
    pthread_mutex_lock(&f->lock);
    overtaken = ballot_cmp(f->version, before) != 0 && ballot_cmp(f->version, l.version) > 0;
    if (overtaken && err == -ESTALE)
        err = 0;
    if (err == 0 && !f->loaded && !overtaken) { /* if loaded, it was truncated to zero */
        if (l.live && l.pieces)
            take_pieces_locked(fs, f, &l);
        else if (l.live)
            file_set_base_locked(fs, f, l.version, l.size, &l.value);
        else if (content_size(&f->tail) > 0)
            /* deleted elsewhere while we append: our data begins a new file */
            file_set_base_locked(fs, f, BALLOT_NONE, 0, &l.value);
        else
            err = -ESTALE;
        if (err == 0)
            f->meta.size = l.size;
    }
    value_fini(&l.value);
    content_fini(&l.base);
    return err;
}

int file_load_locked(struct fs *fs, struct caller *who, struct file *f)
{
    int err = 0;

    while (err == 0 && !f->loaded) {
        err = file_wait_idle_locked(who, f);
        if (err < 0 || f->loaded)
            break;
        f->busy = true;
        err = fetch_base_locked(fs, who, f);
        f->busy = false;
        pthread_cond_broadcast(&f->changed);
    }
    return err;
}

int file_load_held(struct fs *fs, struct caller *who, struct file *f)
{
    int err = 0;

    pthread_mutex_lock(&f->lock);
    while (err == 0 && f->known && !f->loaded)
        err = fetch_base_locked(fs, who, f);
    pthread_mutex_unlock(&f->lock);
    return err == -ESTALE ? 0 : err;
}
