/* fuzz_state_table.c - a table with any records and some damage, and the decoders of records. */
#include <sys/mman.h>
#include <unistd.h>

#include "common/lock/table.h"
#include "fs/cache/saved_inodes.h"
#include "fs/vfs/saved_listing.h"
#include "tests/fuzz/fuzz.h"

static void fill(int fd, struct input *in)
{
    size_t damage_at = input_u16(in);
    struct span damage = input_bytes(in, input_pick(in, 9));
    struct state_slot slots[4] = {{0}};
    struct state_table *t;

    CLAIM(state_table_open(fd, &t, NULL) == 0 && state_table_load(t, NULL) == 0);
    for (unsigned n = input_pick(in, 8); n > 0; n--) {
        enum state_type type = 1 + input_pick(in, N_STATE_TYPES - 1);
        struct buf record = {0};

        buf_add_span(&record, input_bytes(in, input_u8(in)));
        state_put(t, &slots[input_pick(in, 4)], type, &record);
    }
    state_table_close(t);
    CLAIM(damage.len == 0 || pwrite(fd, damage.data, damage.len, (off_t)(damage_at % 2048)) > 0);
}

static int restore_listing(void *arg, struct state_slot slot, struct cursor *record)
{
    struct saved_listing listing = {0};
    struct fs_dirent e = {0};
    int err = saved_listing_load(&listing, cursor_bytes(record, cursor_left(record)));

    for (uint64_t off = 0; saved_listing_read(&listing, off, &e); off = e.next_off)
        CLAIM(e.next_off > off && strlen(e.name) < listing.entries.len);
    saved_listing_fini(&listing);
    state_drop(arg, &slot);
    return err;
}

static int restore_locks(void *arg, struct state_slot slot, struct cursor *record)
{
    const uint8_t *start = record->pos;
    struct lock_table locks = {0};
    struct buf again = {0};
    int err = lock_list_decode(record, &locks);

    lock_list_encode(&again, &locks);
    CLAIM(err < 0 || span_eq(buf_span(&again), span_of(start, (size_t)(record->pos - start))));
    state_put(arg, &slot, STATE_HOLDER, &again);
    lock_table_fini(&locks);
    return err;
}

static void restore(struct state_table *t, enum succession after)
{
    struct inode_table *inodes;
    struct losses losses;

    CLAIM(inode_table_new((struct span){0}, &(struct meta){0}, &inodes) == 0);
    if (inodes_restore(inodes, t, STATE_INODE, after) == 0) {
        inodes_finish_restore(inodes);
        inodes_save_all(inodes);
    }
    inode_table_free(inodes);
    losses_init(&losses);
    if (losses_restore(&losses, t) == 0)
        (void)losses_take(&losses, 0);
    losses_fini(&losses);
    (void)state_restore(t, STATE_OPENED, restore_listing, t);
    (void)state_restore(t, STATE_HOLDER, restore_locks, t);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    enum succession after = input_pick(&in, 2);
    struct state_table *t = NULL;
    int fd = memfd_create("state", 0);

    fill(fd, &in);
    if (state_table_open(fd, &t, NULL) == 0 && state_table_load(t, NULL) == 0)
        restore(t, after);
    state_table_close(t);
    close(fd);
    return 0;
}
