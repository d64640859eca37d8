/*
 * leftovers.c - compares a listing with the hashes of the backup's keys. A collision can only spare
 * a key.
 *
 * A directory is in the backup if any of its keys is. The root's key is no leftover: deleting it
 * would open the whole cluster.
 */
#include "ctl/backup/leftovers.h"

#include <inttypes.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/client/register/expiry.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "ctl/archive/member.h"
#include "ctl/backup/placement.h"
#include "ctl/base/output.h"
#include "ctl/write/at_rest.h"

#define N_NAMED_MAX 20u
#define PAGE_LEN 1000u

enum name_flags { NAME_IN_BACKUP = 1, NAME_COVERED = 2, NAME_SPARED = 4 };

/* One leftovers_finish(). */
struct sweep {
    struct leftovers *leftovers;
    struct load *load;
    int (*on_leftover)(struct sweep *s, const struct entry *e);
    bool deletes;
};

/* --- the backup's names ----------------------------------------------------------------------- */

static uint64_t id_of(struct span name)
{
    return max_u64(hash_xxh3(name), 1);
}

static bool has_flag(const struct leftovers *l, struct span name, enum name_flags flag)
{
    return (id_map_get(&l->names, id_of(name)) & flag) != 0;
}

static int set_flag(struct leftovers *l, struct span name, enum name_flags flag)
{
    uint64_t id = id_of(name);

    return id_map_set(&l->names, id, id_map_get(&l->names, id) | flag);
}

int leftovers_note(struct leftovers *l, struct span key)
{
    int rc = 0;

    l->has_keys = true;
    for (; rc == 0 && key.len > 0 && !has_flag(l, key, NAME_IN_BACKUP); key = key_parent(key))
        rc = set_flag(l, key, NAME_IN_BACKUP);
    return rc;
}

static bool is_below_covered(const struct leftovers *l, struct span prefix)
{
    while (prefix.len > 0) {
        prefix = key_parent(prefix);
        if (has_flag(l, prefix, NAME_COVERED))
            return true;
    }
    return false;
}

int leftovers_cover(struct leftovers *l, struct span prefix)
{
    if (!has_flag(l, prefix, NAME_COVERED) && !is_below_covered(l, prefix))
        buf_bytes16(&l->covered, prefix);
    return l->covered.err < 0 ? l->covered.err : set_flag(l, prefix, NAME_COVERED);
}

int leftovers_spare(struct leftovers *l, struct span key)
{
    l->has_spared_keys = true;
    return set_flag(l, key, NAME_SPARED);
}

/* The nearest directory that is covered or spared decides. */
static bool is_spared(const struct leftovers *l, struct span key)
{
    for (; l->has_spared_keys && key.len > 0; key = key_parent(key)) {
        if (key_is_marker(key) && has_flag(l, key, NAME_COVERED))
            return false;
        if (has_flag(l, key, NAME_SPARED))
            return true;
    }
    return false;
}

void leftovers_fini(struct leftovers *l)
{
    id_map_fini(&l->names);
    buf_fini(&l->covered);
}

/* --- one leftover ----------------------------------------------------------------------------- */

static int check_stop(const struct sweep *s)
{
    return s->leftovers->check_stop != NULL ? s->leftovers->check_stop(s->load->err) : 0;
}

static void leave(struct sweep *s, struct span key, const char *reason)
{
    if (s->load->n_left++ < N_NAMED_MAX)
        output_warn("'%.*s' is not in the backup, %s", (int)key.len, key.data, reason);
}

static int on_deleted(void *sweep, const struct key_change *c, int rc)
{
    struct sweep *s = sweep;
    struct span key = c->key;

    if (rc == 0)
        s->load->n_deleted++;
    else if (rc == DELETION_OVERTAKEN)
        leave(s, key, "but stays because it has just been changed");
    else if (rc == -EACCES)
        leave(s, key, "but stays because the token may not delete it");
    else if (rc != -ENOENT)
        return rc;
    return 0;
}

static bool is_leftover(const struct sweep *s, const struct entry *e)
{
    return !has_flag(s->leftovers, e->key, NAME_IN_BACKUP) && !is_spared(s->leftovers, e->key) &&
           !member_is_root(e->key, &(struct record){.mode = e->mode, .size = e->size}) &&
           !expiry_is_due(e->expires_ns, cluster_now(s->load->cluster));
}

static int keep_directories_if_excluded(struct sweep *s, const struct entry *e)
{
    int rc = load_is_excluded(s->load, e->key);

    return rc == 1 ? leftovers_note(s->leftovers, key_parent(e->key)) : rc;
}

static int handle_leftover(struct sweep *s, const struct entry *e)
{
    int rc = load_is_excluded(s->load, e->key);

    if (rc != 0)
        return rc < 0 ? rc : 0;
    if (!s->deletes) {
        leave(s, e->key, "and stays");
    } else if (e->flags & ENTRY_DAMAGED) {
        leave(s, e->key, "but stays because too many of its copies are damaged");
    } else if (s->load->mode != LOAD_STORE) {
        s->load->n_deleted++;
        if (s->load->mode == LOAD_LIST)
            output_line("Would delete %.*s", (int)e->key.len, e->key.data);
        return tree_writer_check_key(s->load->writer, e->key);
    } else {
        return tree_writer_add(s->load->writer,
                               &(struct key_change){CHANGE_DELETE, e->key,
                                                    .listed = listed_state_of(e),
                                                    .on_end = on_deleted, .ctx = s});
    }
    return 0;
}

/* --- the range -------------------------------------------------------------------------------- */

/* Replaces *page by the next one, or {0} by the first. */
static int list_page(struct sweep *s, struct span prefix, uint32_t limit, struct list_result *page)
{
    struct list_args args = {.prefix = prefix,
                             .start_after = buf_span(&page->next),
                             .limit = limit,
                             .may_pause = limit > 1,
                             .as_keys = true};
    struct list_result next = {0};
    int rc = at_rest_list(s->load->cluster, &args, &next);

    list_result_fini(page);
    *page = next;
    if (rc < 0)
        err_set(s->load->err, rc, "cannot list the keys that begin with '%.*s': %s",
                (int)prefix.len, prefix.data,
                page->why.msg[0] != '\0' ? page->why.msg : strerror(-rc));
    return rc;
}

static int sweep_prefix(struct sweep *s, struct span prefix)
{
    struct list_result page = {0};
    int rc;

    do {
        struct cursor entries;
        struct entry e;

        rc = list_page(s, prefix, PAGE_LEN, &page);
        entries = cursor_of(buf_span(&page.entries));
        while (rc == 0 && (rc = check_stop(s)) == 0 && entry_next(&entries, &e) == 1)
            rc = is_leftover(s, &e) ? s->on_leftover(s, &e) : 0;
    } while (rc == 0 && page.more);
    list_result_fini(&page);
    return rc;
}

/* A token for the directory "a/" cannot see the key "a", which is then none of its business. */
static int sweep_key(struct sweep *s, struct span key)
{
    struct list_result page = {0};
    int rc = list_page(s, key, 1, &page);
    struct cursor entries = cursor_of(buf_span(&page.entries));
    struct entry e;

    if (rc == -EACCES) {
        *s->load->err = (struct err){0};
        rc = 0;
    } else if (rc == 0 && entry_next(&entries, &e) == 1 && span_eq(e.key, key) &&
               is_leftover(s, &e)) {
        rc = s->on_leftover(s, &e);
    }
    list_result_fini(&page);
    return rc;
}

/* Sweeps the keys that have both prefixes. */
static int sweep_overlap(struct sweep *s, struct span a, struct span b)
{
    if (span_has_prefix(a, b))
        return sweep_prefix(s, a);
    return span_has_prefix(b, a) ? sweep_prefix(s, b) : 0;
}

static int sweep_covered(struct sweep *s, struct span covered, struct key_selection range)
{
    struct buf below = {0};
    int rc;

    if (!range.is_path || range.prefix.len == 0 || key_is_marker(range.prefix))
        return sweep_overlap(s, covered, range.prefix);
    buf_add_span(&below, range.prefix);
    buf_u8(&below, '/');
    rc = below.err;
    if (rc == 0 && span_has_prefix(range.prefix, covered))
        rc = sweep_key(s, range.prefix);
    if (rc == 0 && below.len <= KEY_LEN_MAX)
        rc = sweep_overlap(s, covered, buf_span(&below));
    buf_fini(&below);
    return rc;
}

static int sweep_range(struct sweep *s, struct key_selection range)
{
    struct cursor c = cursor_of(buf_span(&s->leftovers->covered));
    int rc = 0;

    while (rc == 0 && cursor_left(&c) > 0) {
        struct span covered = cursor_bytes16(&c);

        if (!is_below_covered(s->leftovers, covered)) /* a directory may follow its entries */
            rc = sweep_covered(s, covered, range);
    }
    return rc;
}

/* A directory is listed before its keys, so an earlier pass must show whether it is to stay. */
static int sweep(struct sweep *s, struct key_selection range)
{
    int rc = 0;

    s->on_leftover = keep_directories_if_excluded;
    if (s->load->is_excluded != NULL)
        rc = sweep_range(s, range);
    s->on_leftover = handle_leftover;
    return tree_writer_finish(s->load->writer, rc < 0 ? rc : sweep_range(s, range));
}

static void print_total(const struct load *load, bool is_whole)
{
    if (load->deletes && !is_whole)
        output_warn("--delete deletes nothing, because the backup could not be restored in full");
    if (load->n_left > 0)
        output_warn("keys that stay although the backup lacks them: %" PRIu64 "%s", load->n_left,
                    is_whole && !load->deletes ? "; --delete deletes them" : "");
}

int leftovers_finish(struct leftovers *l, struct key_selection range, bool is_whole)
{
    struct load *load = l->load;
    struct sweep s = {.leftovers = l, .load = load};
    int rc;

    if (!l->has_keys)
        return 0;
    is_whole &= load->n_damaged + load->n_missing + load->n_reserved + load->n_broken_links == 0;
    is_whole &= load->n_refused == 0;
    s.deletes = load->deletes && is_whole;
    rc = sweep(&s, range);
    if (rc == 0)
        rc = placement_withdraw(load);
    if (rc < 0 && s.deletes && load->mode == LOAD_STORE)
        return err_wrap(load->err, rc,
                        "the keys are restored, but --delete failed after deleting %" PRIu64,
                        load->n_deleted);
    if (rc < 0 && (s.deletes || check_stop(&s) < 0))
        return rc;
    if (rc < 0) {
        output_warn("keys that the backup lacks may remain: %s",
                    load->err->msg[0] != '\0' ? load->err->msg : strerror(-rc));
        *load->err = (struct err){0};
    }
    print_total(load, is_whole);
    return 0;
}
