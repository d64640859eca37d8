/*
 * names.c - two random calls race on one name and its directory, while both mounts list that. Their
 * results, and what everybody sees afterwards, must fit one of the two orders.
 */
#include <stdio.h>
#include <string.h>

#include "tests/whole/faults/internal.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/trees/requests.h"

#define N_RACES 22U
#define N_SNAPSHOTS 3U
#define LABEL "user.label"

enum verb {
    DO_LINK,
    DO_RENAME_NEW,
    DO_RENAME_OVER,
    DO_RENAME_AWAY,
    DO_UNLINK,
    DO_RMDIR,
    DO_PUT, /* the first of those without a mount */
    DO_PUT_NEW,
    DO_DELETE,
    DO_COMPLETE,
    DO_ABORT,
    N_VERBS,
};

static const char *const verb_names[N_VERBS] = {
    "link", "RENAME_NOREPLACE", "rename over", "rename away",     "unlink",       "rmdir",
    "PUT",  "conditional PUT",  "DELETE",      "complete upload", "abort upload",
};

struct state {
    enum { MARKER_NONE, MARKER_PLAIN, MARKER_LABELLED } marker;
    char value; /* the file's only byte; 0: there is no file */
    bool has_sibling, has_upload;
};

struct racer {
    struct race *race;
    struct program *program, *lister;
    enum verb verb;
    char value;
    struct key own; /* the other name of its link or rename */
    int result;
};

struct race {
    struct key dir, key, upload_query, part_etag;
    struct state before;
    struct racer racers[2];
    uint64_t begun_us, ended_us;
};

/* Taken amid the races. ended_us is 0 unless one is complete. */
static struct {
    uint64_t begun_us, ended_us;
} cuts[N_SNAPSHOTS];
static bool is_cutting;

/* --- the model --- */

static bool has_directory(const struct state *s)
{
    return s->marker != MARKER_NONE || s->value != 0 || s->has_sibling;
}

static int model_store(struct state *s, const struct racer *r, bool may_replace)
{
    if (r->verb < DO_PUT && !has_directory(s))
        return -ENOENT;
    if (s->value != 0 && !may_replace)
        return -EEXIST;
    s->value = r->value;
    return 0;
}

static int model_remove(struct state *s, const struct racer *r)
{
    if (s->value == 0)
        return -ENOENT;
    if (r->verb < DO_PUT && s->marker == MARKER_NONE)
        s->marker = MARKER_PLAIN;
    s->value = 0;
    return 0;
}

static int model_call(struct state *s, const struct racer *r)
{
    switch (r->verb) {
    case DO_RENAME_AWAY:
    case DO_UNLINK:
    case DO_DELETE:
        return model_remove(s, r);
    case DO_RMDIR:
        if (s->value != 0 || s->has_sibling)
            return -ENOTEMPTY;
        s->marker = MARKER_NONE;
        return 0;
    case DO_COMPLETE:
    case DO_ABORT:
        if (!s->has_upload)
            return -ENOENT;
        s->has_upload = false;
        return r->verb == DO_COMPLETE ? model_store(s, r, true) : 0;
    default:
        return model_store(s, r, r->verb == DO_RENAME_OVER || r->verb == DO_PUT);
    }
}

static bool fits_order(const struct race *race, unsigned first, const struct state *seen)
{
    const struct racer *a = &race->racers[first], *b = &race->racers[1 - first];
    struct state s = race->before;

    return model_call(&s, a) == a->result && model_call(&s, b) == b->result &&
           s.value == seen->value && has_directory(&s) == has_directory(seen) &&
           (s.marker == MARKER_LABELLED) == (seen->marker == MARKER_LABELLED);
}

/* The manual lets both succeed, and the directory then remains. */
static bool has_outlived_rmdir(const struct racer *r, const struct racer *other,
                               const struct state *seen)
{
    return r->verb <= DO_RENAME_OVER && other->verb == DO_RMDIR && r->result == 0 &&
           other->result == 0 && r->race->before.value == 0 && !r->race->before.has_sibling &&
           seen->value == r->value;
}

static bool is_allowed(const struct race *race, const struct state *seen)
{
    for (unsigned i = 0; i < 2; i++) {
        const struct racer *r = &race->racers[i], *other = &race->racers[1 - i];

        if (fits_order(race, i, seen) || has_outlived_rmdir(r, other, seen))
            return true;
    }
    return false;
}

/* --- setting up --- */

static bool has_verb(const struct race *race, enum verb verb)
{
    return race->racers[0].verb == verb || race->racers[1].verb == verb;
}

/* True if the order of the calls decides one of their results. */
static bool is_contended(const struct race *race)
{
    const struct racer *a = &race->racers[0], *b = &race->racers[1];
    struct state ab = race->before, ba = race->before;
    int a_first = model_call(&ab, a), b_first = model_call(&ba, b);

    return model_call(&ba, a) != a_first || model_call(&ab, b) != b_first;
}

static void draw_race(struct race *race, unsigned number)
{
    struct state *s = &race->before;
    unsigned n_verbs = world.has_tokens ? DO_COMPLETE : N_VERBS; /* these requests are unsigned */
    unsigned verb = n_verbs - 1 - number % n_verbs;

    race->racers[0].verb = (enum verb)verb;
    race->racers[1].verb = (enum verb)((verb + draw_between(1, n_verbs - 1)) % n_verbs);
    s->value = chance(400) ? 'o' : 0;
    s->has_sibling = chance(has_verb(race, DO_LINK) ? 600 : 100);
    s->has_upload = has_verb(race, DO_COMPLETE) || has_verb(race, DO_ABORT);
    /* A DELETE would take an implicit directory away, which mounts may go on using for a second. */
    s->marker =
        s->value != 0 && !has_verb(race, DO_DELETE) && chance(500) ? MARKER_NONE : MARKER_LABELLED;
}

static int put_byte(struct program *client, struct key key, char value, const char *headers)
{
    return send_http(client,
                     (struct http_call){"PUT", key.text, NULL, headers, span_of(&value, 1)});
}

static void begin_upload(struct race *race, struct program *client, char value)
{
    struct http_call call = {"POST", race->key.text, .query = "?uploads"};
    struct net_response r;
    struct span xml, id;
    struct key query;

    require_success(client, do_s3(client, call, &r));
    xml = buf_span(&r.body);
    id = take_element(&xml, "UploadId");
    race->upload_query = key_of("?uploadId=%.*s", (int)id.len, (const char *)id.data);
    net_response_fini(&r);
    query = key_of("%s&partNumber=1", race->upload_query.text);
    call = (struct http_call){"PUT", race->key.text, query.text, .body = span_of(&value, 1)};
    require_success(client, do_s3(client, call, &r));
    (void)net_response_header(&r, "ETag", race->part_etag.text, KEY_CAP);
    net_response_fini(&r);
}

static void set_up(struct race *race, unsigned number, struct program *p)
{
    const struct state *s = &race->before;
    struct program *client = program_new(NULL);

    *race = (struct race){.dir = key_of(PAIRS_DIR "/%u", number),
                          .key = key_of(PAIRS_DIR "/%u/name", number),
                          .racers = {{race, .value = 'a'}, {race, .value = 'b'}}};
    do
        draw_race(race, number);
    while (!is_contended(race) && chance(950));
    if (s->marker == MARKER_LABELLED) {
        require_success(p, do_mkdir(p, race->dir.text));
        set_label(p, race->dir, LABEL, true);
    }
    if (s->value != 0)
        require_success(client, put_byte(client, race->key, s->value, NULL));
    if (s->has_sibling)
        require_success(client, put_byte(client, key_of("%s/sibling", race->dir.text), 's', NULL));
    if (s->has_upload)
        begin_upload(race, client, race->racers[race->racers[1].verb == DO_COMPLETE].value);
    for (struct racer *r = race->racers; r < race->racers + 2; r++) {
        r->own = key_of("%s%c%c", race->dir.text, s->has_sibling ? '/' : '-', r->value);
        if (r->verb <= DO_RENAME_OVER)
            require_success(client, put_byte(client, r->own, r->value, NULL));
    }
}

/* --- racing --- */

static int end_upload(const struct racer *r)
{
    struct http_call call = {"DELETE", r->race->key.text, .query = r->race->upload_query.text};
    struct net_response response;
    struct buf xml = {0};
    int err;

    if (r->verb == DO_COMPLETE) {
        buf_addf(&xml,
                 "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>%s</ETag></Part>"
                 "</CompleteMultipartUpload>",
                 r->race->part_etag.text);
        call.method = "POST";
        call.body = buf_span(&xml);
    }
    err = do_s3(r->program, call, &response);
    net_response_fini(&response);
    buf_fini(&xml);
    return err;
}

static int make_call(const struct racer *r)
{
    const char *key = r->race->key.text;
    struct program *p = r->program;

    switch (r->verb) {
    case DO_LINK:
        return do_link(p, r->own.text, key);
    case DO_RENAME_NEW:
        return do_rename(p, r->own.text, key, RENAME_NOREPLACE);
    case DO_RENAME_OVER:
        return do_rename(p, r->own.text, key, 0);
    case DO_RENAME_AWAY:
        return do_rename(p, key, r->own.text, 0);
    case DO_UNLINK:
        return do_remove(p, key);
    case DO_RMDIR:
        return do_remove(p, key_of("%s/", r->race->dir.text).text);
    case DO_PUT:
        return put_byte(p, r->race->key, r->value, NULL);
    case DO_PUT_NEW:
        return put_byte(p, r->race->key, r->value, "If-None-Match: *\n");
    case DO_DELETE:
        return send_http(p, (struct http_call){"DELETE", .key = key});
    default:
        return end_upload(r);
    }
}

static uint64_t round_trip_us(void)
{
    return net_weather.delay_us + world.sync_us;
}

static void run_racer(void *arg)
{
    struct racer *r = arg;

    vt_sleep(draw_between(0, (chance(500) ? 2 : 10) * round_trip_us()));
    r->result = make_call(r);
    tally_add(TOPIC_WORKLOAD, key_of("pairs: %s", verb_names[r->verb]).text, 1);
}

static void run_lister(void *arg)
{
    const struct racer *r = arg;
    struct buf names = {0};

    vt_sleep(draw_between(0, 8 * round_trip_us()));
    (void)do_list(r->lister, r->race->dir.text, &names);
    buf_fini(&names);
}

static void run_race(struct race *race, struct session *const mounts[2])
{
    race->begun_us = vt_now();
    for (unsigned i = 0; i < 2; i++) {
        struct racer *r = &race->racers[i];

        r->program = program_new(r->verb < DO_PUT ? mounts[i] : NULL);
        r->lister = program_new(mounts[i]);
        fork_call(run_racer, r);
        fork_call(run_lister, r);
    }
    join_all();
    race->ended_us = vt_now();
}

static void take_snapshots(void *unused)
{
    (void)unused;
    for (unsigned i = 0; i < N_SNAPSHOTS; i++) {
        vt_sleep(draw_between(0, 100 * round_trip_us()));
        cuts[i].begun_us = vt_now();
        if (kvctl(NULL, "snapshot create pairs%u", i) == 0)
            cuts[i].ended_us = vt_now();
    }
    is_cutting = false;
}

/* --- checking --- */

/* The listing comes first, since an open would correct the caches. */
static struct state observe(const struct race *race, struct program *p)
{
    struct buf names = {0}, bytes = {0};
    struct state seen = {0};
    int err = do_list(p, race->dir.text, &names);

    if (err != -ENOENT) {
        require_success(p, err);
        seen.marker = has_label(p, race->dir, LABEL) ? MARKER_LABELLED : MARKER_PLAIN;
    }
    if (has_name(&names, "name")) {
        err = read_file(p, race->key.text, &bytes);
        REQUIRE(CONSISTENT, err == 0 && bytes.len == 1, "%s is listed, but has no value",
                race->key.text);
        seen.value = (char)bytes.data[0];
    }
    buf_fini(&names);
    buf_fini(&bytes);
    return seen;
}

static bool snapshot_has(unsigned number, struct key key, char value)
{
    struct key query = key_of("?snapshot=pairs%u", number);
    struct program *client = program_new(NULL);
    struct net_response r;
    int err = do_http(client, (struct http_call){"GET", key.text, .query = query.text}, &r);
    bool has = err == 0 && span_eq(buf_span(&r.body), span_of(&value, 1));

    require_success(client, err == -ENOENT ? 0 : err);
    net_response_fini(&r);
    return has;
}

/* A renamed file that has outlasted the race has had one name at each instant. */
static void check_snapshots(const struct racer *r, const struct state *seen)
{
    const struct race *race = r->race;

    if ((r->verb != DO_RENAME_NEW && r->verb != DO_RENAME_OVER) ||
        (r->result == 0 && seen->value != r->value))
        return;
    for (unsigned i = 0; i < N_SNAPSHOTS; i++) {
        if (cuts[i].ended_us > race->begun_us && cuts[i].begun_us < race->ended_us) {
            bool has_old = snapshot_has(i, r->own, r->value);

            REQUIRE(SNAPSHOTS, has_old != snapshot_has(i, race->key, r->value),
                    "a snapshot has %s under %s", r->own.text, has_old ? "two names" : "no name");
        }
    }
}

static void check(const struct race *race, unsigned side)
{
    struct program *p = race->racers[side].lister;
    static const char *const directories[] = {"no", "an unlabelled", "a labelled"};
    const struct racer *a = &race->racers[0], *b = &race->racers[1];
    struct state seen;

    if (a->result == EXCUSED || b->result == EXCUSED)
        return;
    seen = observe(race, p);
    REQUIRE(ATOMIC, is_allowed(race, &seen),
            "%s was '%.1s', %s returns %d and %s %d, and %s then shows '%.1s' in %s directory",
            race->key.text, &race->before.value, verb_names[a->verb], a->result,
            verb_names[b->verb], b->result, p->session->seat->machine->name, &seen.value,
            directories[seen.marker]);
    check_snapshots(&race->racers[side], &seen);
}

void race_on_names(struct program *checker)
{
    struct session *mounts[2] = {checker->session,
                                 mount_partner(chance(500) ? MODE_DEFAULT : MODE_NOCTO)};
    static struct race all[N_RACES];

    for (unsigned i = 0; i < N_RACES; i++)
        set_up(&all[i], i, checker);
    await_caches();
    /* A late message lets a whole call pass between two steps of another. */
    disruption_begin();
    net_weather.late = (unsigned)draw_between(0, 300);
    net_weather.late_max_us = draw_between(20 * VT_MS, 200 * VT_MS);
    is_cutting = chance(500);
    if (is_cutting)
        vt_spawn("snapshots", take_snapshots, NULL);
    for (unsigned i = 0; i < N_RACES; i++)
        run_race(&all[i], mounts);
    net_weather.late = 0;
    do
        vt_sleep(net_weather.late_max_us);
    while (is_cutting);
    disruption_end();
    await_caches();
    for (unsigned i = 0; i < 2 * N_RACES; i++)
        check(&all[i / 2], i % 2);
}
