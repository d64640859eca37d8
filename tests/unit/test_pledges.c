/* test_pledges.c - the pledges and shards of the store on disk (node/store/pledges.h). */
#include "node/store/pledges.h"

#include <errno.h>

#include "node/store/feature.h"
#include "node/store/shard.h"
#include "tests/lib/stores/each_store.h"
#include "tests/lib/stores/store_blocks.h"

#define N_DATA (SAMPLE_PACKED - 1)

static struct sample *b;
static struct block shards[N_DATA];

static int setup(void **state)
{
    static uint8_t room[N_DATA][SHARD_LEN_MAX];
    struct fixture *f = *state;

    each_store_setup(state);
    free(b);
    b = sample_new(1, SAMPLE_PACKED);
    for (unsigned i = 0; i < N_DATA; i++)
        shards[i] = (struct block){b->refs[i], .bytes = shard_make(&b->blocks[i], 1, room[i])};
    assert_int_equal(feature_use(f->s, FEATURE_SHARDS), 0);
    assert_int_equal(sample_put(f->s, b, true), 0);
    return 0;
}

/* Returns the state that all data blocks have. */
static enum pledge_state state_of(struct store *s, bool pledges)
{
    uint8_t states[N_DATA];

    assert_int_equal(s->pledges->states(s, b->refs, N_DATA, pledges, states), 0);
    for (unsigned i = 0; i < N_DATA; i++)
        assert_int_equal(states[i], states[0]);
    return states[0];
}

static uint64_t n_revivals(struct store *s)
{
    return s->pledges->counts(s).n_revivals;
}

static void retire(struct store *s)
{
    assert_int_equal(s->ops->blocks_drop(s, b->refs, b->n), 0);
    assert_int_equal(state_of(s, false), PLEDGE_RETIRED);
}

static void a_retired_block_is_absent_but_kept_until_its_release(void **state)
{
    static uint8_t bytes[BLOCK_LEN_MAX];
    struct fixture *f = *state;
    struct block_ref refs[SAMPLE_PACKED];
    bool has;
    int len;

    assert_int_equal(state_of(f->s, false), PLEDGE_NONE);
    assert_int_equal(state_of(f->s, true), PLEDGE_IN_USE);
    retire(f->s);
    assert_int_equal(compact_blocks(f->s), 0);
    assert_int_equal(reopen(f), 0);
    assert_int_equal(sweep_store(f->s), 0);
    assert_int_equal(sample_read(f->s, b).absent, b->n);
    assert_int_equal(f->s->ops->blocks_has(f->s, b->refs, 1, &has), 0);
    assert_false(has);
    assert_int_equal(f->s->ops->blocks_list(f->s, BLOCK_HOLE, refs, SAMPLE_PACKED), 0);
    assert_int_equal(f->s->pledges->list_retired(f->s, BLOCK_HOLE, refs, SAMPLE_PACKED), N_DATA);
    assert_int_equal(f->s->pledges->get(f->s, b->refs, 1, bytes, &len), 0);
    assert_true(span_eq(span_of(bytes, (size_t)len), b->blocks[0].bytes));

    assert_int_equal(f->s->pledges->release(f->s, b->refs, N_DATA, n_revivals(f->s)), 0);
    assert_int_equal(state_of(f->s, true), PLEDGE_ABSENT);
    assert_int_equal(store_pledge_totals(f->s).n_pledged, 0);
    assert_int_equal(store_pledge_totals(f->s).retired_len, 0);
}

static void a_pledge_or_a_put_cancels_a_release_and_a_put_keeps_the_pledge(void **state)
{
    struct store *s = ((struct fixture *)*state)->s;
    uint64_t before;

    (void)state_of(s, true);
    retire(s);
    before = n_revivals(s);
    assert_int_equal(state_of(s, true), PLEDGE_RETIRED);
    assert_int_equal(s->pledges->release(s, b->refs, N_DATA, before), -EAGAIN);

    before = n_revivals(s);
    assert_int_equal(sample_put(s, b, true), 0);
    assert_int_equal(state_of(s, false), PLEDGE_IN_USE);
    retire(s);
    assert_int_equal(s->pledges->release(s, b->refs, N_DATA, before), -EAGAIN);
    assert_int_equal(state_of(s, false), PLEDGE_RETIRED);
}

static void only_a_block_that_has_stayed_in_use_becomes_a_shard(void **state)
{
    struct fixture *f = *state;
    struct block_ref refs[SAMPLE_PACKED];
    uint64_t before = n_revivals(f->s);

    assert_int_equal(f->s->pledges->replace(f->s, shards, 1, before), -EAGAIN);
    (void)state_of(f->s, true);
    retire(f->s);
    assert_int_equal(f->s->pledges->replace(f->s, shards, 1, before), -EAGAIN);
    assert_int_equal(sample_put(f->s, b, true), 0);
    assert_int_equal(f->s->pledges->replace(f->s, shards, 1, before), -EAGAIN);
    assert_int_equal(sample_read(f->s, b).intact, b->n);

    assert_int_equal(f->s->pledges->replace(f->s, shards, 1, n_revivals(f->s)), 0);
    assert_int_equal(reopen(f), 0);
    assert_int_equal(f->s->pledges->list_shards(f->s, BLOCK_HOLE, refs, SAMPLE_PACKED), 1);
    assert_int_equal(store_pledge_totals(f->s).shard_len, shards[0].bytes.len);

    assert_int_equal(sample_put(f->s, b, true), 0);
    assert_int_equal(store_pledge_totals(f->s).shard_len, 0);
    assert_int_equal(state_of(f->s, false), PLEDGE_IN_USE);
}

static unsigned count_queued(struct store *s, bool is_wanted)
{
    struct queue_place at = {};
    unsigned n = 0;
    int more = 1;

    while (more > 0)
        more = s->pledges->queue_follow(s, is_wanted);
    assert_int_equal(more, 0);
    while (s->pledges->queue_next(s, &at) > 0)
        n++;
    return n;
}

static void the_queue_has_old_and_new_packs_but_none_of_shards(void **state)
{
    struct fixture *f = *state;
    struct sample *later = sample_new(2, SAMPLE_PACKED);

    assert_int_equal(count_queued(f->s, false), 0);
    assert_int_equal(count_queued(f->s, true), 1);
    assert_int_equal(reopen(f), 0);
    assert_int_equal(sample_put(f->s, later, true), 0);
    (void)state_of(f->s, true);
    assert_int_equal(f->s->pledges->replace(f->s, shards, 1, n_revivals(f->s)), 0);
    assert_int_equal(count_queued(f->s, true), 2);
    assert_int_equal(count_queued(f->s, false), 0);
    free(later);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        IN_STORE(DISK, a_retired_block_is_absent_but_kept_until_its_release, setup),
        IN_STORE(DISK, a_pledge_or_a_put_cancels_a_release_and_a_put_keeps_the_pledge, setup),
        IN_STORE(DISK, only_a_block_that_has_stayed_in_use_becomes_a_shard, setup),
        IN_STORE(DISK, the_queue_has_old_and_new_packs_but_none_of_shards, setup),
    };

    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
