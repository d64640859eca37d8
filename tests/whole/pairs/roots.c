/*
 * roots.c - one mount renames the directory of a subdir= mount, or the one above, while a program
 * there lists it and adds files (docs/guide/mount.md, If the mounted directory is renamed or
 * removed).
 */
#include <string.h>

#include "tests/whole/machines/mounts.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"

#define N_ROUNDS 4U
#define N_OLD_FILES 3U

struct tenant {
    struct program *program;
    unsigned n_files; /* they are called 0, 1 and so on */
    bool adds_files;
};

static void require_all_files(struct program *p, const char *dir, unsigned n_files)
{
    struct buf names = {0};
    unsigned n = 0;

    require_success(p, sys_list(&p->task, dir, &names));
    for (size_t at = 0; at < names.len; at += strlen((const char *)names.data + at) + 1)
        n++;
    REQUIRE(CONSISTENT, n == n_files, "\"%s\" lists %u of %u files after a move", dir, n, n_files);
    buf_fini(&names);
}

static void use_root(void *arg)
{
    struct tenant *t = arg;
    struct task *task = &t->program->task;
    struct file_info st;

    for (unsigned i = 0; i < 3; i++) {
        vt_sleep(draw_scale(1, 50 * VT_MS));
        require_all_files(t->program, "", t->n_files);
        require_success(t->program, sys_stat(task, "0", &st));
        if (t->adds_files)
            require_success(t->program, sys_mkdir(task, key_of("%u", t->n_files++).text));
    }
}

static struct key parent_of(unsigned n)
{
    return key_of(PAIRS_DIR "/org%u", n);
}

static struct key root_of(unsigned parent, unsigned n)
{
    return key_of("%s/team%u", parent_of(parent).text, n);
}

void move_mounted_directory(struct program *mover)
{
    static const enum feed_use feeds[] = {FEED_FOLLOWED, FEED_FOLLOWED, FEED_TURNED_OFF};
    struct tenant t = {.n_files = N_OLD_FILES, .adds_files = chance(700)};
    unsigned parent = 0, own = 0;
    struct session *s;

    if (t.adds_files) { /* otherwise neither directory has a marker at first */
        require_success(mover, do_mkdir(mover, parent_of(0).text));
        require_success(mover, do_mkdir(mover, root_of(0, 0).text));
    }
    for (unsigned i = 0; i < N_OLD_FILES; i++)
        put_value(key_of("%s/%u", root_of(0, 0).text, i), span_str("x"));
    s = mount_partner_below(PAIRS_DIR "/org0/team0/", chance(700) ? MODE_DEFAULT : MODE_NOCTO,
                            feeds[draw_between(0, 2)]);
    t.program = program_new(s);
    await_caches();
    for (unsigned i = 0; i < N_ROUNDS; i++) {
        bool moves_parent = chance(400);
        struct key from = moves_parent ? parent_of(parent++) : root_of(parent, own++);
        struct key to = moves_parent ? parent_of(parent) : root_of(parent, own);

        fork_call(use_root, &t);
        vt_sleep(draw_scale(1, 50 * VT_MS));
        require_success(mover,
                        VETTED(mover, from, sys_rename(&mover->task, from.text, to.text, 0)));
        join_all();
        await_caches();
        require_all_files(t.program, "", t.n_files);
        require_all_files(mover, root_of(parent, own).text, t.n_files);
    }
    session_stop(s, false);
    session_await_end(s);
    tally_add(TOPIC_WORKLOAD, "pairs: moved roots", 1);
}
