/*
 * pages.c - the page cache, after mm/filemap.c, mm/truncate.c and fs/fuse/file.c of Linux.
 *
 * Writes go through it at once, so no page is dirty. A page is locked while its READ is under way,
 * and whoever drops it waits for that.
 */
#include "tests/whole/kernel/internal.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"

#define FIRST_WINDOW_MIN (4 * PAGE_LEN)

/* It stays in place as long as its inode, so a pointer to it survives a wait. */
struct page {
    uint64_t offset;
    enum { PAGE_ABSENT, PAGE_UNREAD, PAGE_VALID } state;
    bool is_locked;
    uint8_t *bytes; /* NULL while it is absent */
};

static uint64_t round_down(uint64_t offset)
{
    return offset / PAGE_LEN * PAGE_LEN;
}

static uint64_t round_up(uint64_t offset)
{
    return round_down(offset + PAGE_LEN - 1);
}

/* The index of the first page that ends after the offset. */
static size_t search(const struct kinode *in, uint64_t offset)
{
    size_t low = 0, high = in->n_pages;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (in->pages[middle]->offset + PAGE_LEN <= offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct page *page_at(struct kinode *in, uint64_t offset)
{
    size_t i = search(in, offset);
    struct page *p;

    if (i < in->n_pages && in->pages[i]->offset <= offset)
        return in->pages[i];
    if (in->n_pages == in->pages_cap) {
        in->pages_cap = 2 * in->pages_cap + 4;
        in->pages = reallocarray(in->pages, in->pages_cap, sizeof(struct page *));
    }
    p = malloc(sizeof(*p));
    assert(in->pages != NULL && p != NULL);
    *p = (struct page){.offset = round_down(offset)};
    memmove(in->pages + i + 1, in->pages + i, (in->n_pages++ - i) * sizeof(struct page *));
    in->pages[i] = p;
    return p;
}

/* The first page that is present in the range, or NULL. */
static struct page *find_present(const struct kinode *in, uint64_t offset, uint64_t end)
{
    for (size_t i = search(in, offset); i < in->n_pages && in->pages[i]->offset < end; i++)
        if (in->pages[i]->state != PAGE_ABSENT)
            return in->pages[i];
    return NULL;
}

static void await_unlock(struct kinode *in, const struct page *p)
{
    while (p->is_locked)
        (void)vt_wait(&in->page_waiters, VT_NEVER);
}

/* find_or_create_page() */
static struct page *lock_page(struct kinode *in, uint64_t offset)
{
    struct page *p = page_at(in, offset);

    await_unlock(in, p);
    p->is_locked = true;
    if (p->state == PAGE_ABSENT) {
        p->state = PAGE_UNREAD;
        p->bytes = malloc(PAGE_LEN);
        assert(p->bytes != NULL);
    }
    return p;
}

static void unlock_page(struct kinode *in, struct page *p)
{
    p->is_locked = false;
    vt_wake(&in->page_waiters);
}

/* --- dropping --- */

static void drop(struct page *p)
{
    assert(!p->is_locked);
    free(p->bytes);
    p->bytes = NULL;
    p->state = PAGE_ABSENT;
}

static void drop_text(struct kinode *in)
{
    buf_fini(&in->text.bytes);
    in->text = (struct cached_text){0};
}

/* invalidate_inode_pages2_range() makes one pass, so pages may come back behind it. */
void pages_invalidate(struct kinode *in, uint64_t offset, uint64_t end)
{
    drop_text(in);
    for (struct page *p; (p = find_present(in, offset, end)) != NULL;) {
        await_unlock(in, p);
        drop(p);
        offset = p->offset + PAGE_LEN;
    }
}

/* Returns a page that it had to leave out because it is locked, or NULL. */
static struct page *truncate_unlocked(struct kinode *in, uint64_t offset, uint64_t end)
{
    struct page *p, *locked = NULL;

    for (; (p = find_present(in, offset, end)) != NULL; offset = p->offset + PAGE_LEN) {
        uint64_t from = max_u64(offset, p->offset), len = min_u64(end, p->offset + PAGE_LEN) - from;

        if (p->is_locked)
            locked = p;
        else if (len == PAGE_LEN)
            drop(p);
        else
            memset(p->bytes + from % PAGE_LEN, 0, len);
    }
    return locked;
}

static void truncate_all(struct kinode *in, uint64_t offset, uint64_t end)
{
    for (struct page *p; offset < end && (p = truncate_unlocked(in, offset, end)) != NULL;)
        await_unlock(in, p);
}

/* truncate_inode_pages_range(): first what needs no wait, then both edges, and then the rest. */
void pages_truncate(struct kinode *in, uint64_t offset, uint64_t end)
{
    uint64_t inner = min_u64(round_up(offset), end), inner_end = max_u64(round_down(end), inner);

    (void)truncate_unlocked(in, inner, inner_end);
    truncate_all(in, offset, inner);
    truncate_all(in, inner_end, end);
    truncate_all(in, inner, inner_end);
}

/* Drops a run of pages. A write pins its pages, and holds the inode's lock meanwhile. */
void pages_evict(struct kinode *in, unsigned per_mille)
{
    size_t n = (in->n_pages * per_mille + 500) / 1000, first;

    if (n == 0 || in->lock.n_holders != 0)
        return;
    first = rng_below(&vt_rng, in->n_pages - n + 1);
    for (size_t i = first; i < first + n; i++)
        if (!in->pages[i]->is_locked)
            drop(in->pages[i]);
}

void pages_free(struct kinode *in)
{
    for (size_t i = 0; i < in->n_pages; i++) {
        drop(in->pages[i]);
        free(in->pages[i]);
    }
    free(in->pages);
    drop_text(in);
}

/* --- reading --- */

/* A READ of pages that are locked for it. */
struct fill {
    struct open_file *file;
    uint64_t offset, end;
};

/* fuse_short_read() */
static void note_end_of_file(struct kinode *in, uint64_t size, uint64_t version)
{
    if (in->attr_version <= version && size < in->info.size && !in->is_resizing) {
        in->info.size = size;
        kinode_overtake(in);
    }
}

/* fuse_do_readpage(), fuse_readpages_end(): what a short reply lacks is cached as zeros. */
static int fill_pages(struct fill fill, bool is_background)
{
    struct open_file *f = fill.file;
    struct kinode *in = f->inode;
    struct fuse_read_in args = {f->handle, fill.offset, (uint32_t)(fill.end - fill.offset),
                                .flags = (uint32_t)f->flags};
    uint64_t version = in->kernel->attr_version;
    struct buf got = {0};
    struct kernel_request rq = {FUSE_READ, in, {BYTES_OF(args)}, .data = &got, is_background};
    int err = kernel_call(f->task, rq);

    trace(TRACE_REQUESTS, "  inode %llu of %llu bytes caches %llu+%zu", (unsigned long long)in->id,
          (unsigned long long)in->info.size, (unsigned long long)fill.offset, got.len);
    if (err == 0 && got.len < args.size)
        note_end_of_file(in, fill.offset + got.len, version);
    for (uint64_t at = 0; at < args.size; at += PAGE_LEN) {
        struct page *p = page_at(in, fill.offset + at);
        size_t len = at < got.len ? min_u64(got.len - at, PAGE_LEN) : 0;

        if (len > 0)
            memcpy(p->bytes, got.data + at, len);
        memset(p->bytes + len, 0, PAGE_LEN - len);
        p->state = err == 0 ? PAGE_VALID : PAGE_UNREAD;
        unlock_page(in, p);
    }
    buf_fini(&got);
    return err;
}

static void fill_in_background(void *arg)
{
    struct fill *fill = arg;

    (void)fill_pages(*fill, true); /* a reader then tries its page alone */
    fill->file->ahead.n_running--;
    free(fill);
}

/* page_cache_ra_unbounded(): one READ for each run of absent pages. Does not wait. */
static void read_ahead(struct open_file *f, uint64_t offset, uint64_t end)
{
    end = min_u64(end, f->inode->info.size);
    for (; offset < end; offset += PAGE_LEN) {
        uint64_t first = offset;
        struct fill *fill;

        for (; offset < end && page_at(f->inode, offset)->state == PAGE_ABSENT; offset += PAGE_LEN)
            (void)lock_page(f->inode, offset);
        if (offset == first)
            continue;
        fill = malloc(sizeof(*fill));
        assert(fill != NULL);
        *fill = (struct fill){f, first, offset};
        f->ahead.n_running++;
        vt_spawn("readahead", fill_in_background, fill);
    }
}

/* ondemand_readahead(), simplified: a sequential reader is a window ahead, and others are not. */
static void plan_read_ahead(struct open_file *f, const struct page *p, uint64_t end)
{
    uint64_t window = max_u64(f->inode->kernel->agreed.max_readahead, PAGE_LEN);
    uint64_t len = min_u64(round_up(end) - p->offset, window);

    if (p->state == PAGE_ABSENT) {
        if (p->offset == 0 || p->offset == round_down(f->ahead.last_end)) {
            len = min_u64(max_u64(2 * len, FIRST_WINDOW_MIN), window);
            f->ahead.mark = p->offset + round_up(len / 2);
            f->ahead.end = p->offset + len;
        }
        read_ahead(f, p->offset, p->offset + len);
    } else if (f->ahead.end != 0 && p->offset == f->ahead.mark) {
        f->ahead.mark = f->ahead.end;
        f->ahead.end += window;
        read_ahead(f, f->ahead.mark, f->ahead.end);
    }
}

/* filemap_read(): the size counts as it is once the page is valid. */
int pages_read(struct open_file *f, uint64_t offset, uint64_t end, struct buf *out)
{
    struct kinode *in = f->inode;
    int err = 0;

    tally_add(TOPIC_REQUEST, "cached: pages",
              offset < in->info.size && page_at(in, offset)->state == PAGE_VALID);
    while (err == 0 && offset < min_u64(end, in->info.size)) {
        struct page *p = page_at(in, offset);
        uint64_t next = min_u64(min_u64(end, in->info.size), p->offset + PAGE_LEN);

        plan_read_ahead(f, p, end);
        if (p->state == PAGE_VALID) {
            buf_add(out, p->bytes + offset % PAGE_LEN, next - offset);
            offset = f->ahead.last_end = next;
        } else if (p->is_locked) {
            await_unlock(in, p);
        } else {
            (void)lock_page(in, offset);
            err = fill_pages((struct fill){f, p->offset, p->offset + PAGE_LEN}, false);
        }
    }
    return err;
}

/* --- writing --- */

/* Copies what belongs into the locked page, and returns how much that is. */
static size_t copy_in(struct page *p, uint64_t offset, struct span data)
{
    size_t len = min_u64(data.len, PAGE_LEN - offset % PAGE_LEN);

    memcpy(p->bytes + offset % PAGE_LEN, data.data, len);
    if (len == PAGE_LEN)
        p->state = PAGE_VALID;
    return len;
}

/*
 * fuse_fill_write_pages(): readers see the bytes before the mount does. A part of an unread page
 * ends the request, and only that page stays locked.
 */
size_t pages_begin_write(struct kinode *in, uint64_t offset, struct span data, struct page **locked)
{
    const struct fuse_init_out *agreed = &in->kernel->agreed;
    size_t cap = min_u64(agreed->max_write, agreed->max_pages * PAGE_LEN - offset % PAGE_LEN);
    size_t len = min_u64(data.len, cap), done = 0;

    *locked = NULL;
    while (done < len && *locked == NULL) {
        struct page *p = lock_page(in, offset + done);

        done += copy_in(p, offset + done, span_of(data.data + done, len - done));
        if (p->state == PAGE_VALID)
            unlock_page(in, p);
        else
            *locked = p;
    }
    return done;
}

/* fuse_send_write_pages() */
void pages_end_write(struct kinode *in, uint64_t offset, uint64_t end, struct page *locked, int err)
{
    for (struct page *p; err < 0 && (p = find_present(in, offset, end)) != NULL;) {
        p->state = PAGE_UNREAD;
        offset = p->offset + PAGE_LEN;
    }
    if (locked != NULL)
        unlock_page(in, locked);
}

/* fuse_notify_store(): the last page of the file is valid if it was stored from its beginning. */
void pages_store(struct kinode *in, uint64_t offset, struct span data)
{
    bool is_last = offset + data.len == in->info.size;

    for (size_t done = 0, len; done < data.len; done += len) {
        struct page *p = lock_page(in, offset + done);

        len = copy_in(p, offset + done, span_of(data.data + done, data.len - done));
        if (p->state != PAGE_VALID && p->offset == offset + done && is_last) {
            memset(p->bytes + len, 0, PAGE_LEN - len);
            p->state = PAGE_VALID;
        }
        unlock_page(in, p);
    }
}
