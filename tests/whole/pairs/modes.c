/*
 * modes.c - root changes modes and owners on one mount, and a user on another meets them. Each of
 * its calls must get a local disk's answer (docs/guide/mount.md, Files and attributes).
 */
#include <unistd.h>

#include "tests/whole/machines/mounts.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"

#define MODES_DIR PAIRS_DIR "/modes"
#define USER 1000U /* and the user's group */
#define N_ROUNDS 8U

struct rights {
    uint32_t mode, uid, gid;
};

static bool allows(struct rights r, unsigned wanted)
{
    return ((r.mode >> (r.uid == USER ? 6 : r.gid == USER ? 3 : 0)) & wanted) == wanted;
}

static struct rights change_rights(struct program *root, struct key key)
{
    struct rights r = {(uint32_t)draw_between(0, 0777), USER + chance(500), USER + chance(500)};
    struct subject s = BY_PATH(&root->task, key.text);

    require_success(root, VETTED(root, key, sys_chown(s, r.uid, r.gid)));
    require_success(root, VETTED(root, key, sys_chmod(s, r.mode)));
    return r;
}

static void expect(int err, int expected, const char *call, struct rights r)
{
    REQUIRE(SAFE_TO_SHARE, err == expected, "%s returns %d, not %d, with mode %o and owner %u:%u",
            call, err, expected, r.mode, r.uid, r.gid);
}

static int try_open(struct program *user, struct key key, int flags)
{
    struct open_file *f;
    int err = sys_open(&user->task, key.text, flags, &f);

    return err < 0 ? err : sys_close(f, false);
}

/*
 * An open is denied a lost right at once, while the kernel may take a second to learn of other
 * changes. A descriptor keeps the rights of its open.
 */
static void meet_file(struct program *root, struct program *user, struct key key)
{
    static const unsigned wanted[] = {[O_RDONLY] = R_OK, [O_WRONLY] = W_OK, [O_RDWR] = R_OK | W_OK};
    struct descriptor d;

    require_success(user, do_open(user, key.text, O_WRONLY | O_CREAT | O_APPEND, &d));
    require_success(user, VETTED(user, key, sys_fsync(d.file)));
    for (unsigned i = 0; i < N_ROUNDS; i++) {
        struct rights r = change_rights(root, key);
        int flags = (int)draw_between(O_RDONLY, O_RDWR);

        if (!allows(r, wanted[flags]))
            expect(try_open(user, key, flags), -EACCES, "open", r);
        await_caches();
        expect(try_open(user, key, flags), allows(r, wanted[flags]) ? 0 : -EACCES, "open", r);
        expect(sys_chmod(BY_PATH(&user->task, key.text), r.mode), r.uid == USER ? 0 : -EPERM,
               "chmod", r);
        require_success(user, do_write(&d, span_str("x")));
        if (chance(500))
            require_success(user, VETTED(user, key, sys_fsync(d.file)));
    }
    require_success(user, do_close(&d));
    REQUIRE(DURABLE, has_value(key, span_of("xxxxxxxx", N_ROUNDS)), "a chmod stops a writer of %s",
            key.text);
}

static void meet_directory(struct program *root, struct program *user, struct key dir)
{
    struct key old = key_of("%s/old", dir.text), added = key_of("%s/new", dir.text);

    require_success(root, do_mkdir(root, dir.text));
    for (unsigned i = 0; i < N_ROUNDS / 2; i++) {
        struct rights r;
        int of_change;

        require_success(root, create_file(root, old.text, 0, span_str("")));
        r = change_rights(root, dir);
        of_change = allows(r, W_OK | X_OK) ? 0 : -EACCES;
        await_caches();
        expect(try_open(user, dir, O_RDONLY | O_DIRECTORY), allows(r, R_OK) ? 0 : -EACCES,
               "opendir", r);
        expect(try_open(user, old, O_RDONLY), allows(r, X_OK) ? 0 : -EACCES, "open below", r);
        expect(try_open(user, added, O_WRONLY | O_CREAT | O_EXCL), of_change, "create", r);
        expect(sys_unlink(&user->task, (of_change == 0 ? added : old).text), of_change, "unlink",
               r);
    }
}

void meet_modes(struct program *root)
{
    struct session *s = mount_partner_in(MODE_DEFAULT, chance(250) ? IN_CONTAINER : ON_HOST);
    struct program *user = program_new(s);
    struct key dir = key_of(MODES_DIR);

    user->task.uid = user->task.gid = USER;
    require_success(root, do_mkdir(root, dir.text));
    require_success(root, VETTED(root, dir, sys_chmod(BY_PATH(&root->task, dir.text), 0777)));
    net_set_stream_lag(s->seat->machine, chance(700) ? 100 * VT_MS : 0);
    meet_file(root, user, key_of(MODES_DIR "/file"));
    net_set_stream_lag(s->seat->machine, 0);
    meet_directory(root, user, key_of(MODES_DIR "/dir"));
    session_stop(s, false);
    session_await_end(s);
    tally_add(TOPIC_WORKLOAD, "pairs: modes", 1);
}
