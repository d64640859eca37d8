/* coverage.c - passes an archive's prefix, or its directories, to leftovers_cover(). */
#include "ctl/backup/coverage.h"

#include "common/proto/attrs/marker.h"
#include "ctl/base/output.h"

static void shorten_to_shared(struct buf *prefix, struct span key)
{
    size_t len = 0;

    while (len < prefix->len && len < key.len && prefix->data[len] == key.data[len])
        len++;
    prefix->len = len;
}

int coverage_add(struct coverage *c, const struct tar_member *m, struct leftovers *l)
{
    if (m->has_prefix) {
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
