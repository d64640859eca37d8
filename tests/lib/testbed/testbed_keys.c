/* testbed_keys.c - the other client, which reads and changes keys for a test. */
#include "tests/lib/testbed/testbed_impl.h"

#include <assert.h>
#include <sys/stat.h>

#include "tests/lib/unit/edits.h"

enum keeps { KEEPS_NOTHING, KEEPS_PLAIN_KEY, KEEPS_ATTRIBUTES, KEEPS_GENERATION };

struct key_change {
    const char *value; /* NULL: a deletion */
    enum keeps keeps;
    uint32_t mode; /* with KEEPS_NOTHING */
};

static int change_edit(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    const struct key_change *ch = ctx;

    (void)cur_value;
    if (ch->value == NULL) {
        next->rec.flags = RECORD_TOMBSTONE;
        return 0;
    }
    if (ch->keeps == KEEPS_NOTHING || (ch->keeps == KEEPS_PLAIN_KEY && cur->mode != 0))
        next->rec = (struct record){.mode = ch->mode};
    else if (ch->keeps != KEEPS_GENERATION)
        next->rec = (struct record){
            .mode = next->rec.mode,
            .rdev = next->rec.rdev,
            .generation = record_is_live(cur) ? generation_count_upload(next->rec.generation) : 0};
    next->replaces = ch->keeps != KEEPS_GENERATION;
    return value_copy(span_str(ch->value), &next->value);
}

static void check_write(const char *what, struct write_result *res)
{
    testbed_check(res->err, what, &res->why);
    write_result_fini(res);
}

static void change(struct testbed *t, struct span key, struct key_change ch)
{
    struct write_args args = {.key = key, .edit = change_edit, .ctx = &ch};
    struct write_result res = {0};

    (void)cluster_write(t->clients[0], &args, NULL, &res);
    check_write("writing a key", &res);
}

void keys_overwrite(struct testbed *t, struct span key, const char *value)
{
    change(t, key, (struct key_change){.value = value, .keeps = KEEPS_ATTRIBUTES});
}

void testbed_put(struct testbed *t, const char *key, const char *value)
{
    change(t, span_str(key), (struct key_change){.value = value, .keeps = KEEPS_PLAIN_KEY});
}

void testbed_update(struct testbed *t, const char *key, const char *value)
{
    change(t, span_str(key), (struct key_change){.value = value, .keeps = KEEPS_GENERATION});
}

void testbed_plant(struct testbed *t, const char *key, struct span value)
{
    struct message m = {.kind = MSG_ACCEPT,
                        .ring = ring_fingerprint(t->cfg->ring),
                        .budget_ms = TESTBED_TIMEOUT_MS,
                        .key = span_str(key)};
    struct buf sums = {0}, bytes = {0};

    record_sums(&sums, value);
    m.record = (struct record){.version = {clock_real()->wall_us(clock_real()), 1, 0},
                               .seq = 1,
                               .size = value.len,
                               .sums = buf_span(&sums)};
    message_encode(&bytes, &m);
    buf_add_span(&bytes, value);
    for (unsigned i = 0; i < t->n_nodes; i++) {
        struct replica_request *rq;
        struct reply reply;

        testbed_check(replica_begin(t->nodes[i].replica, bytes.len, &rq), "planting", NULL);
        testbed_check(replica_feed(rq, buf_span(&bytes)), "planting", NULL);
        replica_end(rq, &reply);
        assert(reply.status == 200);
        reply_fini(&reply);
    }
    buf_fini(&sums);
    buf_fini(&bytes);
}

void testbed_symlink(struct testbed *t, const char *key, const char *target)
{
    change(t, span_str(key), (struct key_change){.value = target, .mode = S_IFLNK | 0777});
}

void testbed_delete(struct testbed *t, const char *key)
{
    change(t, span_str(key), (struct key_change){0});
}

void testbed_rename(struct testbed *t, const char *from, const char *to)
{
    struct rename_args args = {.from = span_str(from), .to = span_str(to), .edit = any_target};
    struct write_result res = {0};

    (void)cluster_rename(t->clients[0], &args, NULL, &res);
    check_write("renaming a key", &res);
}

static int keep_all(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)ctx, (void)cur, (void)cur_value;
    next->same_value = true;
    return 0;
}

/* A client removes its previous id from `recent`, unless its caller has chosen that. */
void testbed_hide_writes(struct testbed *t, const char *key)
{
    for (unsigned i = 0; i <= RECENT_MAX; i++) {
        struct write_args args = {.key = span_str(key), .edit = keep_all, .id = clock_now_us()};
        struct write_result res = {0};

        (void)cluster_write(t->clients[0], &args, NULL, &res);
        check_write("writing a key", &res);
    }
}

bool testbed_get(struct testbed *t, const char *key, struct span *value)
{
    struct read_args args = {.key = span_str(key),
                             .want_value = value != NULL,
                             .length = value != NULL ? READ_ALL : 0,
                             .is_passive = true};
    struct read_result res = {0};
    bool is_live;

    testbed_check(cluster_read(t->clients[0], &args, NULL, &res), "reading a key", &res.why);
    is_live = record_is_live(&res.rec.rec);
    if (value != NULL) {
        value_fini(&t->values[1]);
        t->values[1] = t->values[0];
        t->values[0] = value_ref(res.value);
        *value = value_span(res.value);
    }
    read_result_fini(&res);
    return is_live;
}

unsigned testbed_n_live(struct testbed *t)
{
    struct list_result page = {0};
    unsigned n = 0;

    do {
        struct list_result last = page;
        struct list_args args = {
            .start_after = buf_span(&last.next), .limit = LIST_LIMIT_DEFAULT, .is_passive = true};

        testbed_check(cluster_list(t->clients[0], &args, NULL, &page), "listing", &page.why);
        list_result_fini(&last);
        n += page.n;
    } while (page.more);
    list_result_fini(&page);
    return n;
}
