/* coverage.c - passes an archive's prefix, or its directories, to leftovers_cover(). */
#include "ctl/backup/coverage.h"

#include "common/base/minmax.h"
#include "common/base/text.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"
#include "ctl/archive/dumpdir.h"
#include "ctl/base/output.h"

static void shorten_to_shared(struct buf *prefix, struct span key)
{
    size_t len = 0;

    while (len < prefix->len && len < key.len && prefix->data[len] == key.data[len])
        len++;
    prefix->len = len;
}

/* --- GNU tar's incremental archives --- */

#define NAME_SHOWN_MAX 200U

static int shown_len(struct span name)
{
    return (int)min_u64(name.len, NAME_SHOWN_MAX);
}

/* A name that stands for no key has nothing to spare. */
static int spare_name(struct coverage *c, struct span directory, struct span name, bool as_dir,
                      struct leftovers *l)
{
    struct buf key = {0};
    int rc = key_of_name(&key, directory, name, as_dir);

    /* Such a directory is no member, so its own list is not seen. */
    if (rc == 0 && as_dir && !key_is_marker(buf_span(&key)))
        err_set(&c->doubt, 0, "the archive lists a key with a name of over 255 bytes in '%.*s'",
                shown_len(directory), directory.data);
    if (rc == 0)
        rc = leftovers_spare(l, buf_span(&key));
    buf_fini(&key);
    return rc == -ENOMEM ? rc : 0;
}

/* The unchanged files of a renamed directory are only under its old name, which no list has. */
static int follow_dumpdir(struct coverage *c, const struct tar_member *m, struct leftovers *l)
{
    struct span list = m->dumpdir, directory = m->is_above ? c->into : m->key;
    struct dumpdir_entry e;
    int rc = 0, more;

    while (rc == 0 && (more = dumpdir_next(&list, &e)) == 1) {
        if (e.kind == DUMPDIR_RENAME_FROM && e.name.len > 0)
            err_set(&c->doubt, 0,
                    "the archive renames the directory '%.*s', but kvctl does not move its "
                    "unchanged files",
                    shown_len(e.name), e.name.data);
        if (e.kind == DUMPDIR_SAVED || e.kind == DUMPDIR_OMITTED)
            rc = spare_name(c, directory, e.name, false, l);
        if (rc == 0 && (e.kind == DUMPDIR_DIRECTORY || e.kind == DUMPDIR_OMITTED))
            rc = spare_name(c, directory, e.name, true, l);
    }
    if (more < 0)
        err_set(&c->doubt, 0, "the archive's list of the names in '%.*s' is malformed",
                shown_len(m->key), m->key.data);
    return rc;
}

/* --- any archive --- */

int coverage_add(struct coverage *c, const struct tar_member *m, struct leftovers *l)
{
    if (m->has_dumpdir && follow_dumpdir(c, m, l) < 0)
        return -ENOMEM;
    if (m->has_prefix) {
        struct key_selection typed = {.prefix = text_from(l->load->selection.prefix, c->into.len)};

        if (l->load->deletes &&
            selection_check_saved(typed, text_from(m->prefix, c->into.len), l->load->err) < 0)
            return err_wrap(l->load->err, -EINVAL, "--delete cannot use this backup as it is");
        c->kind = COVERS_SAVED_PREFIX;
        return buf_set(&c->prefix, m->prefix);
    }
    if (m->is_above || m->is_substitute)
        return 0;
    if (m->is_imported && key_is_marker(m->key)) {
        c->kind = COVERS_DIRECTORIES;
        return leftovers_cover(l, m->key);
    }
    if (!m->is_imported && c->kind == COVERS_NOTHING) {
        c->kind = COVERS_SHARED_PREFIX;
        return buf_set(&c->prefix, m->key);
    }
    if (c->kind == COVERS_SHARED_PREFIX)
        shorten_to_shared(&c->prefix, m->key);
    return 0;
}

int coverage_end(const struct coverage *c, struct leftovers *l)
{
    struct span prefix = buf_span(&c->prefix);

    if (c->doubt.msg[0] != '\0')
        output_warn("%s; unpack it on a mount with 'tar -g /dev/null -x', or import a full archive",
                    c->doubt.msg);
    if (l->load->deletes && c->kind == COVERS_NOTHING)
        output_warn("--delete deletes nothing, because the archive has no directory");
    if (l->load->deletes && c->kind == COVERS_SHARED_PREFIX &&
        !span_has_prefix(l->load->selection.prefix, prefix))
        output_warn("this older backup does not record its prefix, so --delete affects only keys "
                    "that begin with '%.*s'",
                    (int)prefix.len, prefix.data);
    return c->kind == COVERS_SHARED_PREFIX || c->kind == COVERS_SAVED_PREFIX
               ? leftovers_cover(l, prefix)
               : 0;
}

void coverage_fini(struct coverage *c)
{
    buf_fini(&c->prefix);
}
