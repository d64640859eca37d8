/* fuzz_activity.c - the header Kvfs-Client, deletion logs, their merging, and the ids of runs. */
#include <string.h>

#include "common/activity/merged_log.h"
#include "common/base/text.h"
#include "tests/fuzz/fuzz.h"
#include "tests/lib/unit/layouts.h"

static void parse_raw(struct span bytes, const struct layout *l)
{
    struct peer peer = {0};
    struct merged_log log = {0};
    struct buf text = {0};
    struct log_page page;
    struct run_id id;

    label_parse(bytes, &peer.label);
    CLAIM(peer.label.kind <= CLIENT_NODE && strlen(peer.label.host) <= LABEL_NAME_MAX &&
          strlen(peer.label.mountpoint) <= LABEL_NAME_MAX);
    actor_json(&(struct json){.out = &text, .depth = 1},
               &(struct actor){.peer = &peer, .kind = peer.label.kind});
    CLAIM(json_is_utf8(buf_span(&text)));
    buf_set(&text, bytes);
    buf_u8(&text, 0);
    CLAIM(!run_id_parse((const char *)text.data, &id) || id.first_us <= id.last_us);
    buf_clear(&text);
    log_page_encode(&text, (struct log_page){0});
    buf_add_span(&text, bytes);
    (void)merged_log_add(&log, 0, bytes, &page);
    (void)merged_log_add(&log, 1, buf_span(&text), &page);
    CLAIM(merged_log_finish(&log, l, 0) == 0);
    merged_log_fini(&log);
    buf_fini(&text);
}

static struct span draw_name(struct input *in)
{
    struct span name = input_bytes(in, input_pick(in, 4));

    return text_until(&name, '\0');
}

/* Appends a valid line, and claims that it survives decoding. */
static void draw_line(struct input *in, struct buf *out)
{
    struct span host = draw_name(in);
    struct peer peer = {0};
    struct deletion_entry e = {.actor.peer = &peer}, back;
    struct deletion_memory memory = {0};
    struct buf again = {0};
    size_t start = out->len;

    if (host.len > 0)
        memcpy(peer.label.host, host.data, host.len);
    e.actor.kind = input_pick(in, N_CLIENT_KINDS);
    e.time_us = input_u8(in);
    e.kind = input_pick(in, DELETION_LOSS);
    e.source = input_pick(in, N_DELETION_SOURCES);
    e.id = input_pick(in, 4);
    e.version.counter = input_pick(in, 4);
    e.process.pid = input_pick(in, 3);
    e.to = draw_name(in);
    e.key = draw_name(in);
    if (e.key.len == 0)
        e.key = span_str("k");
    deletion_encode(out, &e);
    CLAIM(deletion_decode(span_of(out->data + start, out->len - start - 1), &memory, &back) == 0);
    deletion_encode(&again, &back);
    CLAIM(span_eq(back.key, e.key) && span_eq(buf_span(&again), text_from(buf_span(out), start)));
    deletion_memory_fini(&memory);
    buf_fini(&again);
}

static void merge_valid(struct input *in, const struct layout *l)
{
    struct buf pages[3] = {{0}}, text = {0};
    struct merged_log log = {0};
    struct log_page page;
    uint64_t n_keys = 0;

    for (unsigned i = 0; i < 3; i++)
        log_page_encode(&pages[i], (struct log_page){.begins_us = 1});
    while (in->len > 0)
        draw_line(in, &pages[input_pick(in, 3)]);
    for (unsigned i = 0; i < 3; i++) {
        CLAIM(merged_log_add(&log, i, buf_span(&pages[i]), &page) == 0);
        buf_fini(&pages[i]);
    }
    CLAIM(merged_log_finish(&log, l, 0) == 0);
    for (const struct deletion_run *run = log.runs; run < log.runs + log.n_runs; run++) {
        struct run_id id;

        CLAIM(run_id_parse(run_id_text(run).text, &id) && id.tag == deletion_tag(run->first) &&
              id.first_us == run->first->time_us && id.last_us == run->last_us);
        CLAIM(span_has_prefix(run->first->key, run->shared));
        deletion_run_json(&(struct json){.out = &text}, run, NULL);
        n_keys += run->n_keys;
    }
    CLAIM(n_keys == log.n_events && json_is_utf8(buf_span(&text)));
    merged_log_fini(&log);
    buf_fini(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const ids[] = {"a", "b", "c"};
    static struct layout *layout;
    struct input in = {data, size};

    if (layout == NULL)
        layout = test_layout(ids, 3, 1, (enum ring_hash)0, 3);
    if (input_pick(&in, 2) == 0)
        merge_valid(&in, layout);
    else
        parse_raw(input_rest(&in), layout);
    return 0;
}
