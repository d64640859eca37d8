/*
 * test_features.c - a store lists its features, and a release that lacks one refuses it.
 *
 * `test_features --use DIR NODE_ID [REDIS_URL]` makes a stopped node's store use "later_a".
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "node/replica/format.h"
#include "node/salvage/salvage.h"
#include "node/store/disk/damaged_db.h"
#include "node/store/disk/store_open.h"
#include "node/store/feature.h"
#include "node/store/set_aside.h"
#include "tests/lib/stores/each_store.h"

static constexpr enum feature LATER_A = FEATURES_MAX - 2;
static constexpr enum feature LATER_B = FEATURES_MAX - 1;

static bool is_later_release;

const char *__real_feature_name(enum feature feature);
const char *__wrap_feature_name(enum feature feature);

const char *__wrap_feature_name(enum feature feature)
{
    if (is_later_release && feature >= LATER_A)
        return feature == LATER_A ? "later_a" : "later_b";
    return __real_feature_name(feature);
}

/* --- the list --------------------------------------------------------------------------------- */

static void each_known_name_is_valid_and_its_own(void **)
{
    for (enum feature f = 0; f < FEATURES_MAX && feature_name(f) != nullptr; f++) {
        struct buf list = {};
        uint64_t set = 0;

        buf_addf(&list, "%s\n", feature_name(f));
        assert_int_equal(feature_list_decode(buf_span(&list), &set, nullptr), 0);
        assert_int_equal(set, feature_bit(f));
        buf_fini(&list);
    }
}

static void a_malformed_list_is_refused(void **)
{
    static const char *const lists[] = {"\n", "compression", "a\n\n", "a b\n", "A\n", "\033\n"};
    uint64_t set;

    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++)
        assert_int_equal(feature_list_decode(span_str(lists[i]), &set, nullptr), -EILSEQ);
}

static void the_longest_list_leaves_room_for_the_remedy(void **)
{
    struct buf list = {};
    struct err why;
    uint64_t set;

    for (unsigned i = 0; i < FEATURES_MAX; i++)
        buf_addf(&list, "%0*u\n", (int)FEATURE_NAME_LEN_MAX, i);
    assert_int_equal(feature_list_decode(buf_span(&list), &set, &why), -EPROTO);
    assert_non_null(strstr(why.msg, "3 and more. It is unchanged"));
    assert_non_null(strstr(why.msg, "or a later one"));
    buf_add_str(&list, "a\n");
    assert_int_equal(feature_list_decode(buf_span(&list), &set, &why), -EILSEQ);
    buf_clear(&list);
    buf_addf(&list, "%0*u\n", (int)FEATURE_NAME_LEN_MAX + 1, 0U);
    assert_int_equal(feature_list_decode(buf_span(&list), &set, &why), -EILSEQ);
    buf_fini(&list);
}

/* --- stores ----------------------------------------------------------------------------------- */

static int setup(void **state)
{
    struct fixture *f = *state;

    is_later_release = true;
    return each_store_setup(state) < 0 ? -1 : format_assign(f->s, 1, 0);
}

/* text "": it is absent. */
static void assert_state(struct store *s, const char *name, const char *text)
{
    struct buf value = {};

    assert_int_equal(s->ops->state_get(s, name, &value), text[0] != '\0' ? 0 : -ENOENT);
    assert_true(span_eq(buf_span(&value), span_str(text)));
    buf_fini(&value);
}

static void a_use_is_listed_for_good_and_raises_the_format(void **state)
{
    struct fixture *f = *state;
    unsigned number;

    assert_state(f->s, STATE_FORMAT, "\3");
    assert_int_equal(feature_use(f->s, LATER_B), 0);
    assert_int_equal(reopen(f), 0);
    assert_int_equal(f->s->features, feature_bit(LATER_B));
    assert_int_equal(feature_use(f->s, LATER_A), 0);
    assert_int_equal(format_assign(f->s, 1, 0), 0);
    assert_int_equal(reopen(f), 0);
    assert_state(f->s, STATE_FEATURES, "later_a\nlater_b\n");
    assert_state(f->s, STATE_FORMAT, "\4");
    assert_int_equal(format_read_number(f->s, &number), 0);
    assert_int_equal(number, FORMAT_NEWEST);
}

static void an_unknown_feature_is_refused_by_name(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(feature_use(f->s, LATER_A), 0);
    assert_int_equal(feature_use(f->s, LATER_B), 0);
    is_later_release = false;
    assert_int_equal(reopen(f), -EPROTO);
    assert_non_null(strstr(f->why.msg, "lacks: later_a, later_b. "));
    is_later_release = true;
    assert_int_equal(reopen(f), 0);
}

static void a_damaged_or_lost_list_is_refused_and_kept(void **state)
{
    static const char *const lists[] = {"later_", ""};
    struct fixture *f = *state;
    char path[128];

    assert_int_equal(feature_use(f->s, LATER_A), 0);
    close_store(&f->s);
    (void)snprintf(path, sizeof(path), "%s/db/features", f->dir);
    for (unsigned i = 0; i < 2; i++) {
        if (f->kind == REDIS)
            redis_reply_free(
                redis_server_ask(&f->redis, "HSET", "kvfs:state", "features", lists[i], nullptr));
        else
            assert_int_equal(i == 0 ? truncate(path, (off_t)strlen(lists[i])) : unlink(path), 0);
        assert_int_equal(reopen(f), -EILSEQ);
        assert_false(set_aside_before(f->dir));
    }
}

static const struct store_ops *real_ops;
static unsigned n_puts_left;

static int put_until_full(struct store *s, const char *name, struct span value)
{
    if (n_puts_left == 0)
        return -ENOSPC;
    n_puts_left--;
    return real_ops->state_put(s, name, value);
}

static int use_with_puts(struct store *s, enum feature feature, unsigned n_puts)
{
    struct store_ops ops = *s->ops;
    int err;

    real_ops = s->ops;
    n_puts_left = n_puts;
    ops.state_put = put_until_full;
    s->ops = &ops;
    err = feature_use(s, feature);
    s->ops = real_ops;
    return err;
}

static void an_interrupted_use_does_not_count_and_only_the_first_writes(void **state)
{
    struct fixture *f = *state;

    for (unsigned n_puts = 0; n_puts < 2; n_puts++) {
        assert_int_equal(use_with_puts(f->s, LATER_A, n_puts), -ENOSPC);
        assert_false(feature_is_used(f->s, LATER_A));
        assert_int_equal(reopen(f), 0);
        assert_false(feature_is_used(f->s, LATER_A));
        assert_state(f->s, STATE_FORMAT, "\3");
    }
    assert_int_equal(use_with_puts(f->s, LATER_A, 2), 0);
    assert_state(f->s, STATE_FORMAT, "\4");
    assert_int_equal(use_with_puts(f->s, LATER_A, 0), 0);
}

static void compression_is_the_second_byte_of_any_format(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(feature_put_format(f->s, STORE_FORMAT_BLOCKS), 0);
    assert_int_equal(store_rocksdb_compress(f->s, COMPRESSION_ON, &f->why), 0);
    assert_state(f->s, STATE_FORMAT, "\2\1");
    assert_int_equal(reopen(f), 0);
    assert_int_equal(store_rocksdb_compress(f->s, COMPRESSION_OFF, &f->why), 0);
    assert_int_equal(format_assign(f->s, 1, 0), 0);
    assert_state(f->s, STATE_FORMAT, "\3\1");
    assert_state(f->s, STATE_FEATURES, "");
    assert_int_equal(feature_use(f->s, LATER_A), 0);
    assert_int_equal(reopen(f), 0);
    assert_state(f->s, STATE_FORMAT, "\4\1");
    assert_int_equal(f->s->features, feature_bit(FEATURE_COMPRESSION) | feature_bit(LATER_A));
}

/* Returns the features of a store into which f's was salvaged. */
static uint64_t salvage(struct fixture *f, const char *name)
{
    char path[128], config[128];
    struct salvage_opts opts = {
        .target_dir = path, .dirs = (const char *[]){f->dir}, .n_dirs = 1, .open = damaged_db_open};
    struct config *cfg;
    uint64_t features;
    FILE *file;

    (void)snprintf(path, sizeof(path), "%s/%s", f->dir, name);
    (void)snprintf(config, sizeof(config), "%s/cluster.json", f->dir);
    assert_non_null(file = fopen(config, "w"));
    (void)fputs("{\"nodes\": [{\"id\": \"n\", \"addr\": \"localhost:1\"}],"
                "\"replication_factor\": 1}",
                file);
    assert_int_equal(fclose(file), 0);
    assert_int_equal(config_load(config, &cfg, &f->why), 0);
    opts.cfg = cfg;
    assert_int_equal(open_store(path, "n", nullptr, &opts.target, &f->why), 0);
    assert_int_equal(salvage_run(&opts, &f->why), 0);
    features = opts.target->features;
    close_store(&opts.target);
    config_free(cfg);
    return features;
}

static void a_salvage_takes_over_the_features_or_assumes_all(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(feature_use(f->s, LATER_A), 0);
    close_store(&f->s);
    assert_int_equal(salvage(f, "first"), feature_bit(LATER_A));
    assert_int_equal(reopen(f), 0);
    assert_int_equal(f->s->ops->state_put(f->s, STATE_FEATURES, span_str("?")), 0);
    close_store(&f->s);
    assert_int_equal(salvage(f, "second"), feature_set_known());
}

/* --- for the tests of real nodes -------------------------------------------------------------- */

static int use_in(const char *dir, const char *id, const char *redis)
{
    struct redis_url url = {};
    struct store *s = nullptr;
    struct err why = {"cannot store the feature"};
    int err = redis != nullptr ? redis_url_parse(redis, &url, &why) : 0;

    is_later_release = true;
    if (err == 0)
        err = open_store(dir, id, redis != nullptr ? &url : nullptr, &s, &why);
    if (err == 0)
        err = feature_use(s, LATER_A);
    if (err < 0)
        (void)fprintf(stderr, "%s\n", why.msg);
    close_store(&s);
    redis_url_fini(&url);
    return err < 0;
}

#define IN(k, test) IN_STORE(k, test, setup)
#define IN_BOTH(test) IN(DISK, test), IN(REDIS, test)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_known_name_is_valid_and_its_own),
        cmocka_unit_test(a_malformed_list_is_refused),
        cmocka_unit_test(the_longest_list_leaves_room_for_the_remedy),
        IN_BOTH(a_use_is_listed_for_good_and_raises_the_format),
        IN_BOTH(an_unknown_feature_is_refused_by_name),
        IN_BOTH(a_damaged_or_lost_list_is_refused_and_kept),
        IN_BOTH(an_interrupted_use_does_not_count_and_only_the_first_writes),
        IN(DISK, compression_is_the_second_byte_of_any_format),
        IN(DISK, a_salvage_takes_over_the_features_or_assumes_all),
    };

    if (argc >= 4 && strcmp(argv[1], "--use") == 0)
        return use_in(argv[2], argv[3], argv[4]);
    return cmocka_run_group_tests_name("features", tests, nullptr, nullptr);
}
