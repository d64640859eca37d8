/*
 * trash_page.c - walks the entries, and for a thorough scan the users' keys beside them. Each key's
 * present record, its *head*, goes before its entries, as if it had the highest stamp.
 */
#include "node/replica/trash/trash_page.h"

#include <errno.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/proto/key_class.h"
#include "common/proto/snapshot/view_page.h"
#include "common/proto/trash/stating.h"

#define WALK_MAX 8192U            /* keys: some 5 ms */
#define PAGE_LEN_MAX (256U << 10) /* a scan holds a page of each node */

struct walk {
    const struct trash_page_args *a;
    const struct store_ops *ops;
    struct trash_page *page;
    uint64_t since_us;
    struct buf entries_prefix;
    struct span names_prefix;
    bool is_exact;
    struct store_iter *entries, *names; /* the second may be NULL */
    struct buf name_row;                /* the row's key for the record under `names` */
    struct buf sent_head, scratch;
};

static bool is_own(const struct walk *w, struct span name)
{
    return w->a->layout->epoch == 0 || layout_is_replica(w->a->layout, name, w->a->self);
}

static void add_row(struct walk *w, struct span key, struct span record)
{
    view_row_add(&w->page->rows, (struct view_row){key, record});
    w->page->n_rows++;
}

/* --- heads --- */

/* The token may see the name's chain, but not where its file is. */
static int add_concealed(struct walk *w, struct span key, const struct record *alias)
{
    struct removal removal = record_removal(alias);
    struct record shown = scope_conceal_alias(w->a->scope, *alias);
    struct buf notes = {0}, encoded = {0};
    int err;

    notes_with_removal(&notes, (struct span){0}, &removal);
    shown.notes = buf_span(&notes);
    if (notes.err == 0)
        record_encode(&encoded, key, &shown);
    add_row(w, buf_span(&w->sent_head), buf_span(&encoded));
    err = notes.err < 0 ? notes.err : encoded.err;
    buf_fini(&notes);
    buf_fini(&encoded);
    return err;
}

/* The row's key is sent_head. */
static int add_head(struct walk *w, struct span key, struct span encoded)
{
    struct record rec;

    if (w->a->scope != NULL && record_decode(encoded, key, &rec) == 0 &&
        !scope_allows_record(w->a->scope, &rec))
        return add_concealed(w, key, &rec);
    add_row(w, buf_span(&w->sent_head), encoded);
    return 0;
}

static int add_head_of(struct walk *w, struct trash_place place)
{
    struct store_item item = STORE_ITEM_NONE;
    int err;

    place.stamp = STAMP_MAX;
    buf_clear(&w->scratch);
    key_of_trash(&w->scratch, place);
    if (w->scratch.err < 0 || span_eq(buf_span(&w->scratch), buf_span(&w->sent_head)))
        return w->scratch.err;
    if (buf_set(&w->sent_head, buf_span(&w->scratch)) < 0)
        return -ENOMEM;
    buf_clear(&w->scratch);
    trash_place_key(&w->scratch, place);
    err = w->scratch.err < 0 ? -ENOMEM
                             : w->ops->get(w->a->store, buf_span(&w->scratch), false, &item);
    if (err == 0 && item.record.len > 0)
        err = add_head(w, buf_span(&w->scratch), buf_span(&item.record));
    store_item_fini(&item);
    return err == -EBADMSG ? 0 : err; /* the other replicas have it */
}

static bool tells_of_removal(const struct walk *w, struct span key, struct span encoded)
{
    struct removal removal;
    struct record rec;

    if (record_decode(encoded, key, &rec) < 0)
        return true;
    if (tombstone_is_unstated(&rec) && ballot_time_us(rec.version.counter) >= w->since_us)
        return true;
    removal = record_removal(&rec);
    return removal.kind != REMOVAL_NONE &&
           stamp_time_us(removal_last_stamp(&removal)) >= w->a->request->offset;
}

static int take_name(struct walk *w)
{
    struct span key = w->ops->iter_key(w->names), encoded = w->ops->iter_record(w->names);
    struct span row = buf_span(&w->name_row);
    int err = 0;

    if (span_cmp(row, w->a->request->start_after) > 0) {
        err = buf_set(&w->page->next, row);
        if (err == 0 && is_own(w, key) && tells_of_removal(w, key, encoded))
            err = buf_set(&w->sent_head, row) < 0 ? -ENOMEM : add_head(w, key, encoded);
    }
    w->ops->iter_next(w->names);
    return err;
}

/* --- entries --- */

/* Returns the length of the name's directory one level below the prefix; 0: it is listed itself. */
static size_t rolled_up_len(const struct walk *w, struct span name)
{
    size_t len = w->names_prefix.len;
    const uint8_t *slash = NULL;

    if ((w->a->request->flags & MSG_DELIMITER) && name.len > len)
        slash = memchr(name.data + len, '/', name.len - len);
    return slash != NULL ? (size_t)(slash - name.data) + 1 : 0;
}

static int skip_directory(struct walk *w, size_t dir_len)
{
    struct buf *next = &w->page->next;

    next->len = key_rules(KEY_TRASH)->prefix.len + dir_len;
    next->data[next->len - 1] = '/' + 1;
    w->ops->iter_seek(w->entries, buf_span(next));
    return 0;
}

static int take_entry(struct walk *w)
{
    struct span key = w->ops->iter_key(w->entries);
    struct trash_place place;
    size_t dir_len;
    int err = buf_set(&w->page->next, key);

    if (err == 0 && key_trash_place(key, &place) && stamp_time_us(place.stamp) >= w->since_us &&
        is_own(w, place.name) &&
        !retention_is_dead(w->a->retention, place.name, stamp_time_us(place.stamp))) {
        dir_len = rolled_up_len(w, place.name);
        err = dir_len == 0 ? add_head_of(w, place) : 0;
        add_row(w, key, w->ops->iter_record(w->entries));
        if (dir_len > 0)
            return skip_directory(w, dir_len);
    }
    w->ops->iter_next(w->entries);
    return err;
}

/* --- the walk --- */

/*
 * A home stays in its prefix after the file's names have left. Its group is all that a token needs
 * to read it, and so must come from one of those names.
 */
static bool is_hidden(const struct walk *w, struct span key)
{
    struct trash_place place;
    uint64_t named = 0;

    (void)extension_get(&w->a->request->ext, EXT_TRASH_GROUP, &named);
    return w->page->hides_homes && key_trash_place(key, &place) && place.group != 0 &&
           place.group != named;
}

/* Hidden entries are no steps, or the place at which a page ends would give them away. */
static bool has_entry(struct walk *w)
{
    for (; w->ops->iter_valid(w->entries); w->ops->iter_next(w->entries)) {
        struct span key = w->ops->iter_key(w->entries);

        if (!span_has_prefix(key, buf_span(&w->entries_prefix)))
            return false;
        if (!is_hidden(w, key))
            return true;
    }
    return false;
}

/* Sets name_row. */
static bool has_name(struct walk *w)
{
    struct span key;

    if (w->names == NULL || !w->ops->iter_valid(w->names))
        return false;
    key = w->ops->iter_key(w->names);
    if (w->is_exact ? !span_eq(key, w->names_prefix) : !span_has_prefix(key, w->names_prefix))
        return false;
    buf_clear(&w->name_row);
    key_of_trash(&w->name_row, (struct trash_place){key, .stamp = STAMP_MAX});
    return true;
}

static struct span later_of(struct span a, struct span b)
{
    return span_cmp(a, b) >= 0 ? a : b;
}

static int begin(struct walk *w)
{
    const struct message *m = w->a->request;
    struct span class = key_rules(KEY_TRASH)->prefix, name = {0};
    int err = w->ops->iter_new(w->a->store, &w->entries);

    buf_add_span(&w->entries_prefix, class);
    buf_add_span(&w->entries_prefix, m->key);
    buf_add_span(&w->scratch, m->start_after);
    buf_u8(&w->scratch, 0);
    if (err == 0 && (m->flags & MSG_NO_SKIP))
        err = w->ops->iter_new(w->a->store, &w->names);
    if (err < 0 || w->entries_prefix.err < 0 || w->scratch.err < 0)
        return err < 0 ? err : -ENOMEM;
    w->ops->iter_seek(w->entries, later_of(buf_span(&w->scratch), buf_span(&w->entries_prefix)));
    if (span_has_prefix(m->start_after, class))
        name = span_str((const char *)w->scratch.data + class.len);
    if (w->names != NULL) /* internal keys sort before the byte 1 */
        w->ops->iter_seek(w->names, later_of(later_of(name, w->names_prefix), span_str("\1")));
    return 0;
}

static int walk(struct walk *w)
{
    struct trash_page *page = w->page;
    int err = 0;

    for (unsigned n = 0; err == 0; n++) {
        bool is_at_entry = has_entry(w), is_at_name = has_name(w);

        if (!is_at_entry && !is_at_name) {
            buf_clear(&page->next);
            break;
        }
        if (n >= WALK_MAX || page->n_rows >= w->a->request->limit || page->rows.len >= PAGE_LEN_MAX)
            break;
        if (w->name_row.err < 0)
            return -ENOMEM;
        if (is_at_name &&
            (!is_at_entry || span_cmp(buf_span(&w->name_row), w->ops->iter_key(w->entries)) < 0))
            err = take_name(w);
        else
            err = take_entry(w);
    }
    if (err == 0)
        err = w->ops->iter_err(w->entries);
    if (err == 0 && w->names != NULL)
        err = w->ops->iter_err(w->names);
    return err < 0 ? err : page->rows.err;
}

int trash_page_make(const struct trash_page_args *a, struct trash_page *out)
{
    struct span prefix = a->request->key;
    struct walk w = {.a = a, .ops = a->store->ops, .page = out, .names_prefix = prefix};
    int err;

    w.is_exact = prefix.len > 0 && prefix.data[prefix.len - 1] == 0;
    w.names_prefix.len -= w.is_exact;
    out->begins_us = retention_horizon_us(a->retention);
    out->hides_homes = a->scope != NULL && a->scope->prefix_len > 0;
    out->room = retention_room(a->retention);
    w.since_us = max_u64(a->scope != NULL ? scope_trash_begins_us(a->scope) : 0, out->begins_us);
    if (out->begins_us != 0)
        out->begins_us = w.since_us;
    w.since_us = max_u64(w.since_us, a->request->offset);
    err = begin(&w);
    if (err == 0)
        err = walk(&w);
    if (w.entries != NULL)
        w.ops->iter_free(w.entries);
    if (w.names != NULL)
        w.ops->iter_free(w.names);
    buf_fini(&w.entries_prefix);
    buf_fini(&w.name_row);
    buf_fini(&w.sent_head);
    buf_fini(&w.scratch);
    return err;
}
