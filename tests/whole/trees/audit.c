/* audit.c - reads a tree's files by name, while others may change them, and checks the result. */
#include <string.h>

#include "tests/whole/trees/tree.h"

static bool is_absence(int err)
{
    return err == -ENOENT || err == -ENOTDIR || err == -ELOOP;
}

/* True if a read of the item, which may be NULL, can end so. */
static bool explains(const struct item *it, struct observer o, int err, struct span bytes)
{
    bool is_mount = o.party.session != NULL;
    struct choice w;

    if (it == NULL)
        return is_absence(err);
    if (it->type == S_IFDIR)
        return err == (is_mount ? -EISDIR : -ENOENT);
    if (is_mount && it->type != S_IFREG)
        return err == (it->type == S_IFLNK ? -ELOOP : -ENXIO);
    w = choice_of(it->data, o);
    return err == 0 &&
           (is_mount ? choice_has_bytes(&w, 0, SIZE_MAX, bytes) : choice_has_value(&w, bytes));
}

void check_value(const struct tree *t, const struct program *p, unsigned place, struct observer o,
                 int err, struct span bytes)
{
    struct choice names = choice_of(t->places[place], o);
    bool is_right = false;

    if (err == EXCUSED || may_have_old_type(t, p, place, err))
        return;
    FOR_EACH_VERSION (v, &names)
        is_right = is_right || explains(v->item, o, err, bytes);
    if (!is_right && item_at(t, place) != NULL) {
        struct choice data = choice_of(item_at(t, place)->data, o);

        choice_explain(&data, 0, bytes);
    }
    REQUIRE(view_begin(p, "").guarantee, is_right,
            "%s returns %s and %zu bytes, but call %u has %s that name", p->call,
            err < 0 ? strerrorname_np(-err) : "success", bytes.len, names.newest->call,
            names.newest->item != NULL ? "set" : "removed");
}

/* The model learns of a change only when its call returns. */
static void await_operation(struct tree *t)
{
    if (t->actor != NULL)
        (void)vt_wait(&t->watchers, VT_NEVER);
}

static bool was_used(const struct tree *t, unsigned place)
{
    return t->places[place]->older != NULL;
}

static void audit_place(struct tree *t, struct program *p, unsigned place)
{
    struct key key = key_at(t, place);
    struct view v = view_begin(p, key.text);
    struct observer o = {{p->session, .is_apart = false}, v.horizon_us - 1, v.copied_us};
    struct buf bytes = {0};
    int err;

    p->step_us = vt_now();
    err = read_file(p, key.text, &bytes);
    if (p->copy == NULL) {
        o.ended_us = vt_now();
        await_operation(t);
    }
    if (t->state == TREE_DAMAGED && p->session != NULL) /* it may have lost its own changes */
        o.party.is_apart = true;
    check_value(t, p, place, o, err, buf_span(&bytes));
    buf_fini(&bytes);
}

void audit_tree(struct tree *t, struct program *p)
{
    if (p->copy != NULL)
        await_operation(t);
    for (unsigned place = 1; place < N_PLACES; place++)
        if (was_used(t, place) &&
            (item_at(t, place) != NULL || has_parent(t, place) || chance(200)))
            audit_place(t, p, place);
}

void audit_focus(struct tree *t, struct program *p)
{
    audit_place(t, p, t->focus[chance(300)]);
}

/* --- after a failed call or a crash --- */

struct reading {
    int err;
    struct buf bytes;
};

static const struct version *version_after(const struct version *v, unsigned call)
{
    while (v->older != NULL && v->call > call)
        v = v->older;
    return v;
}

static bool was_closed(const struct version *v)
{
    return is_stored(v) || v->may_be_lost;
}

/* Only write-behind keeps the contents of closed files in order with other changes. */
static bool is_as_after(const struct tree *t, unsigned place, unsigned call,
                        const struct reading *r, struct observer o)
{
    const struct version *name = version_after(t->places[place], call);
    bool is_ordered = mode_is_write_behind(t->area->mode);
    struct choice w = {.of = o};

    if (name->item != NULL && is_absence(r->err) &&
        !was_closed(version_after(name->item->attrs, 0)))
        return true;
    if (!is_ordered || !is_a(name->item, S_IFREG))
        return explains(name->item, o, r->err, buf_span(&r->bytes));
    w.newest = version_after(name->item->data, call + 1);
    w.oldest = version_after(name->item->data, call);
    while (w.oldest->older != NULL && !was_closed(w.oldest))
        w.oldest = w.oldest->older;
    return r->err == 0 && choice_has_value(&w, buf_span(&r->bytes));
}

void audit_instant(const struct tree *t, struct program *p)
{
    struct observer o = {{p->session, .is_apart = false}, vt_now(), vt_now()};
    struct reading readings[N_PLACES] = {0};
    unsigned place;

    for (place = 1; place < N_PLACES; place++)
        readings[place].err = was_used(t, place)
                                  ? read_file(p, key_at(t, place).text, &readings[place].bytes)
                                  : -ENOENT;
    for (unsigned call = t->n_calls;; call--) {
        for (place = 1; place < N_PLACES && is_as_after(t, place, call, &readings[place], o);)
            place++;
        if (place == N_PLACES)
            break;
        REQUIRE(ATOMIC, call > 0, "%s is in a state that it had after none of its calls",
                t->dir.text);
    }
    for (place = 1; place < N_PLACES; place++)
        buf_fini(&readings[place].bytes);
}
