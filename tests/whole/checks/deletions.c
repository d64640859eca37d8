/* deletions.c - pids are unique in the world, so each tells where its deletions began. */
#include "tests/whole/checks/deletions.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/id_map.h"
#include "tests/whole/machines/nodes.h"

struct expected {
    struct key key;
    pid_t pid;
    unsigned n_done, n_seen;
};

static struct id_map seats; /* by pid: the index of the program's seat, plus 1 */
static struct buf expectations;

void deletions_note_program(const struct program *p)
{
    if (p->session != NULL && id_map_set(&seats, (uint64_t)p->task.pid,
                                         (uint64_t)(p->session->seat - world.seats) + 1) < 0)
        abort();
}

static pid_t reported_pid(const struct program *p)
{
    return p->session->seat->kernel.hides_callers ? 0 : p->task.pid;
}

void deletions_expect(const struct program *p, const char *key)
{
    struct expected e = {key_of("%s", key), reported_pid(p), .n_done = 1};
    struct expected *all = (void *)expectations.data;

    for (size_t i = 0; i < expectations.len / sizeof(e); i++) {
        if (all[i].pid == e.pid && strcmp(all[i].key.text, key) == 0) {
            all[i].n_done++;
            return;
        }
    }
    if (e.pid != 0) /* nothing else would tell it from earlier deletions of the key */
        buf_add(&expectations, &e, sizeof(e));
}

static const char *text_of(const json_t *event, const char *name)
{
    const char *text = json_string_value(json_object_get(event, name));

    return text != NULL ? text : "";
}

static void check_event(const json_t *event, struct expected *all, size_t n)
{
    pid_t pid = (pid_t)json_integer_value(json_object_get(event, "pid"));
    uint64_t seat = pid != 0 ? id_map_get(&seats, (uint64_t)pid) : 0;
    const char *key = text_of(event, "key");
    /* While the trash is off, tombstones keep their own age, and only they prove an entry. */
    bool may_be_unproven = !world.has_trash && world.tombstone_age_s != 0;

    if (strcmp(text_of(event, "action"), "deleted") != 0 || seat == 0 ||
        strcmp(text_of(event, "kind"), "kvctl") == 0 ||
        (json_is_true(json_object_get(event, "doubtful")) && !may_be_unproven))
        return;
    REQUIRE(TRASH,
            json_is_true(json_object_get(event, "doubtful")) ||
                strcmp(text_of(event, "address"), world.seats[seat - 1].machine->name) == 0,
            "[%d] has deleted %s on %s, but the trash names %s", pid, key,
            world.seats[seat - 1].machine->name, text_of(event, "client"));
    for (size_t i = 0; i < n; i++)
        all[i].n_seen += all[i].pid == pid && strcmp(all[i].key.text, key) == 0;
}

void deletions_check(void)
{
    struct expected *all = (void *)expectations.data;
    size_t n = expectations.len / sizeof(*all), i;
    const uint8_t *start;
    const json_t *event;
    struct span said;
    json_t *root;
    int code = kvctl(&said, "--json deletions --list --since 200y");

    start = memmem(said.data, said.len, "{\"logs_begin\"", 13); /* warnings come before it */
    REQUIRE(TRASH, (code == 0 || code == 5) && start != NULL, "kvctl deletions fails");
    root = json_loadb((const char *)start, said.len - (size_t)(start - said.data), 0, NULL);
    json_array_foreach(json_object_get(root, "events"), i, event)
    {
        check_event(event, all, n);
    }
    json_decref(root);
    for (i = 0; i < n; i++)
        REQUIRE(TRASH, all[i].n_seen == all[i].n_done,
                "[%d] has deleted %s %u times, but the trash says %u", all[i].pid, all[i].key.text,
                all[i].n_done, all[i].n_seen);
}
