/* fuzz_activity.c - the header Kvfs-Client, the trash's encodings, and the folding into runs. */
#include <string.h>

#include "common/activity/undo_command.h"
#include "common/base/text.h"
#include "tests/fuzz/fuzz.h"

#define EVENTS_MAX 64U

static void parse_actors(struct span bytes)
{
    struct peer peer = {0}, peer_again;
    struct actor actor, again;
    struct buf text = {0};

    label_parse(bytes, &peer.label);
    CLAIM(peer.label.kind <= CLIENT_NODE && strlen(peer.label.host) <= LABEL_NAME_MAX &&
          strlen(peer.label.mountpoint) <= LABEL_NAME_MAX);
    actor_json(&(struct json){.out = &text, .depth = 1},
               &(struct actor){.peer = &peer, .kind = peer.label.kind});
    CLAIM(json_is_utf8(buf_span(&text)));
    buf_clear(&text);
    if (actor_decode(bytes, &peer, &actor)) {
        actor_encode(&text, &actor);
        CLAIM(actor_decode(buf_span(&text), &peer_again, &again));
        CLAIM(actor_id(&again) == actor_id(&actor));
    }
    buf_fini(&text);
}

static void parse_trash(struct span bytes)
{
    struct record rec = {.version.counter = 1, .generation = 1, .entry = bytes};
    struct buf again = {0}, key = {0};
    struct trash_entry entry, entry_again;
    struct trash_place place;
    struct removal removal;

    if (removal_decode(bytes, &removal)) {
        removal_encode(&again, &removal);
        CLAIM(span_eq(buf_span(&again), bytes));
    }
    buf_clear(&again);
    if (key_trash_place(bytes, &place)) {
        key_of_trash(&again, place);
        CLAIM(span_eq(buf_span(&again), bytes) && key_check_stored(bytes) == 0);
    }
    buf_clear(&again);
    if (trash_entry_of(&rec, &entry)) {
        key_of_trash(&key, (struct trash_place){span_str("k"), 0, entry.removal.stamp});
        trash_entry_encode(&again, buf_span(&key), &entry);
        CLAIM(record_decode(buf_span(&again), buf_span(&key), &rec) == 0);
        CLAIM(trash_entry_of(&rec, &entry_again) && span_eq(entry_again.author, entry.author));
    }
    buf_fini(&again);
    buf_fini(&key);
}

static struct trash_event draw_event(struct input *in, const struct trash_entry *entry)
{
    static const uint8_t authors[][3] = {{CLIENT_HTTP}, {CLIENT_S3}};
    struct span name = input_bytes(in, input_pick(in, 4));
    struct trash_event e = {.fate = TRASH_KEPT, .name = text_until(&name, '\0'), .entry = entry};
    unsigned author = input_pick(in, 3);

    e.time_us = input_u8(in) * (RUN_PAUSE_US / 8);
    e.removal.kind = 1 + input_pick(in, N_REMOVAL_KINDS - 1);
    e.removal.who = (struct remover){.client = input_pick(in, 3), .pid = input_pick(in, 3)};
    e.removal.who.program[0] = (char)(input_pick(in, 2) * 0xe9);
    e.author = author < 2 ? span_of(authors[author], 3) : (struct span){0};
    return e;
}

static void fold(struct input *in)
{
    struct trash_event events[EVENTS_MAX];
    struct trash_entry entry = {0};
    struct runs runs = {0};
    struct buf text = {0};
    uint64_t n = 0, n_keys = 0;

    for (; n < EVENTS_MAX && in->len > 0; n++) {
        events[n] = draw_event(in, &entry);
        CLAIM(runs_add(&runs, &events[n]) == 0);
    }
    CLAIM(runs_finish(&runs) == 0);
    for (const struct trash_event *e = events; e < events + n; e++) {
        const struct run *run = runs_find(&runs, e);

        CLAIM(run != NULL && run->first_us <= e->time_us && e->time_us <= run->last_us);
        CLAIM(span_has_prefix(e->name, buf_span(&run->parts[e->removal.kind].shared)));
    }
    for (const struct run *run = runs.all; run < runs.all + runs.n; run++) {
        for (const struct run *earlier = runs.all; earlier < run; earlier++)
            CLAIM(earlier->author != run->author ||
                  earlier->last_us + RUN_PAUSE_US < run->first_us);
        for (enum removal_kind kind = 1; kind < N_REMOVAL_KINDS; kind++) {
            n_keys += run->parts[kind].n_keys;
            run_json(&(struct json){.out = &text}, run, kind, NULL);
            (void)undo_command_add(&text, run, kind, (struct span){0});
        }
    }
    CLAIM(n_keys == n && json_is_utf8(buf_span(&text)));
    runs_fini(&runs);
    buf_fini(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    unsigned choice = input_pick(&in, 3);

    if (choice == 0)
        fold(&in);
    else if (choice == 1)
        parse_actors(input_rest(&in));
    else
        parse_trash(input_rest(&in));
    return 0;
}
