/* patches.c - programs write their own parts of one large file, and read each other's. */
#include <string.h>

#include "tests/whole/workloads/workload.h"

#define N_SLOTS 40U
#define SLOT_LEN 2048U /* whole parts, so that a patch needs only a sketch of its block */
#define STRIDE 8192U

struct patched {
    struct site site;
    struct key key;
    struct register_model slots[N_SLOTS];
    const struct program *writers[N_SLOTS];
};

/* A slot begins or ends a page. The file may change between the requests for two pages. */
static size_t offset_of(unsigned slot)
{
    size_t boundary = (slot + 1) * (size_t)STRIDE;

    return boundary - (slot % 3 == 0 ? SLOT_LEN : 0);
}

static void set_up(void *model, struct program *p)
{
    struct patched *f = model;
    struct buf bytes = {0};

    f->key = key_of("%sfile", f->site.dir.text);
    for (unsigned i = 0; i < N_SLOTS; i++) {
        while (bytes.len < offset_of(i))
            buf_u8(&bytes, '.');
        change_encode(register_begin(&f->slots[i], p->session, SLOT_LEN), &bytes);
    }
    require_success(p, create_file(p, f->key.text, 0, buf_span(&bytes)));
    for (unsigned i = 0; i < N_SLOTS; i++)
        change_acknowledge(f->slots[i].newest);
    buf_fini(&bytes);
}

static void check(void *model, struct program *p)
{
    struct patched *f = model;
    struct view v = view_begin(p, f->key.text);
    struct buf bytes = {0};

    if (succeeded(p, read_file(p, f->key.text, &bytes))) {
        REQUIRE(SAFE_TO_SHARE, bytes.len == offset_of(N_SLOTS - 1) + SLOT_LEN, "%s has %zu bytes",
                f->key.text, bytes.len);
        v.guarantee = p->copy != NULL ? v.guarantee : SAFE_TO_SHARE;
        for (unsigned i = 0; i < N_SLOTS; i++)
            (void)register_check(&f->slots[i], &v, span_of(bytes.data + offset_of(i), SLOT_LEN));
    }
    buf_fini(&bytes);
}

/* A program keeps its slots for good. N_SLOTS: it has found none of its own, and no free one. */
static unsigned draw_slot(struct patched *f, const struct program *p)
{
    unsigned first = (unsigned)draw_between(0, N_SLOTS - 1);

    for (unsigned n = 0; n < N_SLOTS; n++) {
        unsigned i = (first + n) % N_SLOTS;

        if (f->writers[i] == NULL && chance(100))
            f->writers[i] = p;
        if (f->writers[i] == p)
            return i;
    }
    return N_SLOTS;
}

static void require_new_ctime(struct patched *f, struct program *p, const struct file_info *before)
{
    struct file_info after;

    if (succeeded(p, do_stat(p, f->key.text, &after)))
        REQUIRE(DATES, after.ctime_ns != before->ctime_ns, "a write to %s has kept its ctime",
                f->key.text);
}

static void patch_or_read(void *model, struct program *p)
{
    struct patched *f = model;
    unsigned slot = draw_slot(f, p);
    struct file_info before;
    struct descriptor d;

    if (slot == N_SLOTS || chance(250)) {
        check(f, p);
    } else if (succeeded(p, do_open(p, f->key.text, chance(500) ? O_WRONLY : O_RDWR, &d))) {
        /* Only some slots, since a stat also refreshes the mount's view. */
        bool checks_ctime = slot % 2 == 0 && succeeded(p, do_stat(p, f->key.text, &before));
        struct change *c = register_begin(&f->slots[slot], p->session, SLOT_LEN);
        int err;

        sys_seek(d.file, offset_of(slot));
        err = write_change(&d, c, false);
        if (succeeded(p, err) && chance(100))
            world_sleep(draw_scale(VT_MS, 2 * VT_S));
        linger();
        if (close_with_change(&d, c, err) == 0 && checks_ctime)
            require_new_ctime(f, p, &before);
    }
}

const struct workload patches = {"patches", ANY_AREA,      sizeof(struct patched),
                                 set_up,    patch_or_read, .check = check};
