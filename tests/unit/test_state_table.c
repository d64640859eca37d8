/* test_state_table.c - each record is whole and there once, wherever its writer is killed. */
#include "fs/base/state_table.h"

#include <errno.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#define N_RECORDS 8U
#define N_KILLS 200U

struct records {
    struct state_slot slots[N_RECORDS];
    uint64_t values[N_RECORDS];
};

static int load(int fd, struct state_table **out)
{
    int err = state_table_open(fd, out, NULL);

    if (err == 0 && (err = state_table_load(*out, NULL)) < 0)
        state_table_close(*out);
    return err;
}

/* Values take turns among the records, and have several lengths. */
static void put(struct state_table *t, struct records *r, uint64_t value)
{
    struct buf record = {0};

    for (unsigned i = 0; i <= value % 13; i++)
        buf_u64(&record, value);
    state_put(t, &r->slots[value % N_RECORDS], STATE_INODE, &record);
}

static int restore(void *arg, struct state_slot slot, struct cursor *record)
{
    struct records *r = arg;
    uint64_t value = cursor_u64(record);

    assert_int_equal(r->slots[value % N_RECORDS].offset, 0);
    assert_int_equal(cursor_left(record), value % 13 * sizeof(value));
    r->slots[value % N_RECORDS] = slot;
    r->values[value % N_RECORDS] = value;
    return 0;
}

/* Returns a memory file with the values up to N_RECORDS. */
static int filled_file(void)
{
    int fd = memfd_create("state", 0);
    struct records r = {0};
    struct state_table *t;

    assert_int_equal(load(fd, &t), 0);
    for (uint64_t value = 0; value < N_RECORDS; value++)
        put(t, &r, value);
    state_table_close(t);
    return fd;
}

static void write_until_killed(struct state_table *t, struct records *r, uint64_t value,
                               unsigned us)
{
    pid_t child = fork();
    int status;

    if (child == 0) {
        put(t, r, ++value); /* under an emulator, the first call outlasts the timer */
        setitimer(ITIMER_REAL, &(struct itimerval){.it_value.tv_usec = us}, NULL);
        for (;;)
            put(t, r, ++value);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGALRM);
}

static void a_killed_writer_leaves_its_latest_records(void **state)
{
    uint64_t newest = 0, first_id = 0;
    int fd = filled_file();

    (void)state;
    for (unsigned i = 0; i < N_KILLS; i++) {
        struct records r = {0};
        struct state_table *t;

        assert_int_equal(load(fd, &t), 0);
        assert_int_equal(state_restore(t, STATE_INODE, restore, &r), 0);
        assert_true(state_table_first_id(t) > first_id);
        first_id = state_table_first_id(t);
        for (unsigned k = 0; k < N_RECORDS; k++)
            newest = r.values[k] > newest ? r.values[k] : newest;
        for (unsigned k = 0; k < N_RECORDS; k++)
            assert_int_equal(r.values[(newest - k) % N_RECORDS], newest - k);
        write_until_killed(t, &r, newest, 500 + i);
        state_table_close(t);
    }
    assert_true(newest > N_KILLS);
    close(fd);
}

static void damage_and_later_versions_are_refused(void **state)
{
    static const off_t in_first_record = 80;
    uint32_t later = STATE_TABLE_VERSION + 1;
    struct state_table *t;
    int fd = filled_file();

    (void)state;
    assert_int_equal(pwrite(fd, "x", 1, in_first_record), 1);
    assert_int_equal(load(fd, &t), -EBADMSG);
    assert_int_equal(pwrite(fd, &later, sizeof(later), 0), sizeof(later));
    assert_int_equal(state_table_open(fd, &t, NULL), -EPROTO);
    close(fd);
}

static void a_missed_record_rules_out_a_successor(void **state)
{
    struct state_table *t;
    int fd = filled_file();

    (void)state;
    assert_int_equal(load(fd, &t), 0);
    state_put(t, &(struct state_slot){0}, STATE_FILE, &(struct buf){.err = -ENOMEM});
    assert_false(state_table_make_read_only(t));
    state_table_close(t);
    assert_int_equal(load(fd, &t), -EBADMSG);
    close(fd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_killed_writer_leaves_its_latest_records),
        cmocka_unit_test(damage_and_later_versions_are_refused),
        cmocka_unit_test(a_missed_record_rules_out_a_successor),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
