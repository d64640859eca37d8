/* fuzz_state_table.c - a table with any records and some damage, and the decoders of records. */
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/lock/table.h"
#include "fs/cache/saved_inodes.h"
#include "fs/file/saved_files.h"
#include "fs/vfs/fs.h"
#include "fs/vfs/saved_listing.h"
#include "tests/fuzz/fuzz.h"
#include "tests/lib/testbed/testbed.h"

/* One cluster serves all inputs, and is empty whenever a mount begins. */
static struct testbed *bed;
static struct cluster *cluster;

static void close_fs(struct fs *fs)
{
    testbed_drop_delayed(bed);
    fs_free(fs);
}

/* Leaves valid records of a named and a nameless file, so that others can refer to their inodes. */
static struct fs *open_files(struct state_table *t)
{
    struct caller who = {0};
    struct fs *fs;

    CLAIM(fs_new(&(struct fs_opts){.cluster = cluster, .state = t}, &fs) == 0);
    CLAIM(inodes_restore(fs->inodes, t, STATE_INODE, AFTER_CRASH) == 0);
    for (uint64_t id = 1; id <= 2; id++) {
        struct fs_entry entry;
        struct handle *h;

        CLAIM(fs_create(fs, &who, INODE_ROOT, id == 1 ? "f" : NULL, 0644, O_RDWR, &entry, &h) == 0);
        h->id = id;
        handle_save(h);
    }
    return fs;
}

static void fill(int fd, struct input *in)
{
    size_t damage_at = input_u16(in);
    struct span damage = input_bytes(in, input_pick(in, 9));
    struct state_slot slots[4] = {{0}};
    struct state_table *t;
    struct fs *fs;

    CLAIM(state_table_open(fd, &t, NULL) == 0 && state_table_load(t, NULL) == 0);
    fs = open_files(t);
    for (unsigned n = input_pick(in, 8); n > 0; n--) {
        enum state_type type = 1 + input_pick(in, N_STATE_TYPES - 1);
        struct buf record = {0};

        if (type == STATE_FILE || type == STATE_HANDLE || type == STATE_PREIMAGE)
            buf_u64(&record, input_pick(in, 5)); /* the inode */
        buf_add_span(&record, input_bytes(in, input_u8(in)));
        state_put(t, &slots[input_pick(in, 4)], type, &record);
    }
    CLAIM(state_table_make_read_only(t));
    close_fs(fs);
    testbed_delete(bed, "f");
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

static void restore(struct state_table *t, enum restart_cause after)
{
    struct fs *fs;

    CLAIM(fs_new(&(struct fs_opts){.cluster = cluster, .state = t}, &fs) == 0);
    if (losses_restore(&fs->losses, t) == 0)
        (void)losses_take(&fs->losses, 0);
    if (inodes_restore(fs->inodes, t, STATE_INODE, after) == 0 && files_restore(fs, after) == 0) {
        inodes_finish_restore(fs->inodes);
        inodes_save_all(fs->inodes);
        (void)files_check_hand_over(fs, &(struct err){0});
    }
    close_fs(fs);
    (void)state_restore(t, STATE_OPENED, restore_listing, t);
    (void)state_restore(t, STATE_HOLDER, restore_locks, t);
}

void fuzz_scheduled(void *input)
{
    enum restart_cause after = input_pick(input, 2);
    struct state_table *t = NULL;
    int fd = memfd_create("state", 0);

    if (bed == NULL) {
        bed = testbed_new(1, 1 << 20);
        cluster = testbed_connect(bed);
    }
    fill(fd, input);
    if (state_table_open(fd, &t, NULL) == 0 && state_table_load(t, NULL) == 0)
        restore(t, after);
    state_table_close(t);
    close(fd);
}
