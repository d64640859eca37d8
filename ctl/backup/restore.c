/* restore.c - kvctl restore and verify: read an archive, and pass its members to a loader. */
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "ctl/archive/link_table.h"
#include "ctl/archive/reader.h"
#include "ctl/backup/coverage.h"
#include "ctl/backup/into.h"
#include "ctl/backup/loader.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"

#define KEEP_GOING_ADVICE "'kvctl restore --keep-going' restores the intact keys"

struct restore {
    struct load load;
    struct loader *loader;
    struct reader *reader;
    struct key_selection typed;                /* as the archive names its keys */
    struct buf selected, key, copy_of, prefix; /* these have --into in front */
    /* By the hash of an unselected key: the first selected link to it, which gets the file. */
    struct link_table stand_ins;
    struct coverage coverage;
    struct leftovers leftovers;
    struct settings settings;
    struct err first_key; /* of the archive, as an example for the user */
    bool keeps_going;
    /* What the latest pass over the archive has found: */
    bool is_damaged, checks_members;
};

/* Returns the key under which this run stores what the archive has under `key`. */
static struct span key_here(const struct restore *r, struct span key)
{
    struct span stand_in = key.len > 0 && !selection_has(r->load.selection, key)
                               ? link_table_find(&r->stand_ins, hash_xxh3(key))
                               : span_of(NULL, 0);

    return stand_in.len > 0 ? stand_in : key;
}

static int read_value(void *restore, uint64_t *offset, struct span *bytes)
{
    struct restore *r = restore;
    int rc = reader_data(r->reader, offset, bytes);

    r->load.progress->done = reader_position(r->reader);
    return rc;
}

static int restore_member(struct restore *r, const struct tar_member *member)
{
    struct tar_member m = *member;
    int rc = coverage_add(&r->coverage, member, &r->leftovers);

    if (m.is_substitute)
        output_warn("the rights of the directory '%.*s' are lost; if it is created, it gets mode "
                    "0700, so set them again on a mount",
                    (int)m.key.len, m.key.data);
    m.key = key_here(r, m.key);
    m.copy_of = key_here(r, m.copy_of);
    if (rc == 0 && !m.is_above && selection_has(r->load.selection, m.key))
        rc = leftovers_note(&r->leftovers, m.key);
    return rc < 0 ? rc : loader_add(r->loader, &m, (struct value_source){read_value, r});
}

static int verify_member(struct restore *r, const struct tar_member *m)
{
    struct progress *progress = r->load.progress;
    struct span bytes;
    uint64_t offset;
    int rc;

    while ((rc = reader_data(r->reader, &offset, &bytes)) == 1) {
        progress->n_bytes += bytes.len;
        progress->done = reader_position(r->reader);
        progress_update(progress);
    }
    if (rc == 0 && !m->is_substitute && !(m->is_above && member_is_root(m->key, &m->rec)))
        progress->n_keys++;
    if (rc == 0 && m->copy_of.len > 0 && selection_has(r->load.selection, m->key) &&
        !selection_has(r->load.selection, m->copy_of))
        rc = link_table_add(&r->stand_ins, hash_xxh3(m->copy_of), m->key);
    return output_blame_key(r->load.err, rc, m->key);
}

/* An archive has no date of its own, so that backups of the same keys are identical. */
static int verify_and_date_member(struct restore *r, const struct tar_member *m)
{
    if (!m->is_substitute && m->rec.ctime_ns > r->load.last_change_ns)
        r->load.last_change_ns = m->rec.ctime_ns;
    if (m->refusal == NULL)
        return verify_member(r, m);
    load_refuse(&r->load, m->key, m->refusal);
    return 0;
}

/* Returns 0 for what is not a regular file. */
static uint64_t file_size(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && S_ISREG(st.st_mode) ? (uint64_t)st.st_size : 0;
}

static int note_settings(struct restore *r, const struct tar_member *m)
{
    int rc = m->settings.len > 0 ? settings_decode(m->settings, &r->settings) : 0;

    return rc < 0 ? err_set(r->load.err, rc, "the archive's " SETTINGS_XATTR ": %s", strerror(-rc))
                  : 0;
}

struct pass {
    int (*visit)(struct restore *r, const struct tar_member *m);
    bool names_damage, names_gaps;
};

static void name_gaps(struct restore *r)
{
    struct span keys;

    r->load.n_missing = reader_gaps(r->reader, &keys);
    for (struct cursor c = cursor_of(keys); c.err == 0 && cursor_left(&c) > 0;) {
        struct span key = cursor_bytes16(&c);

        if (key.len > 0)
            output_warn("the archive lacks '%.*s', which the backup could not read", (int)key.len,
                        key.data);
        else
            output_warn("the archive lacks the keys whose replicas were all gone");
    }
}

static struct span below_into(const struct restore *r, struct span key, struct buf *storage)
{
    buf_set(storage, r->load.into);
    buf_add_span(storage, key);
    return buf_span(storage);
}

/* Gives the member the names that it gets in the cluster. They last until the next call. */
static int move_member(struct restore *r, struct tar_member *m)
{
    bool is_root = member_is_root(m->key, &m->rec);

    if (r->first_key.msg[0] == '\0' && !m->is_above && !is_root)
        err_set(&r->first_key, 0, "%.*s", (int)m->key.len, m->key.data);
    if (r->load.into.len == 0)
        return 0;
    buf_clear(&r->key);
    into_add_key(&r->key, r->load.into, m);
    m->key = buf_span(&r->key);
    m->is_above |= is_root; /* no part of the directory */
    if (m->key.len > KEY_LEN_MAX)
        m->refusal = "its key is too long with --into";
    if (m->copy_of.len > 0)
        m->copy_of = below_into(r, m->copy_of, &r->copy_of);
    if (m->has_prefix)
        m->prefix = below_into(r, m->prefix, &r->prefix);
    return r->key.err < 0 || r->copy_of.err < 0 || r->prefix.err < 0 ? -ENOMEM : 0;
}

/* Returns 1 if more may follow, 0 at the end, or -errno. */
static int visit_next(struct restore *r, struct pass pass)
{
    bool is_first = reader_position(r->reader) == 0;
    struct tar_member m;
    int rc = reader_next(r->reader, &m);

    if (rc == 0)
        return 0;
    if (rc == MEMBER_RESERVED) {
        if (pass.names_gaps) {
            output_warn("skipped %s", r->load.err->msg);
            r->load.n_reserved++;
        }
        *r->load.err = (struct err){0};
        return 1;
    }
    if (rc == 1) {
        rc = note_settings(r, &m);
        if (rc == 0)
            rc = move_member(r, &m);
        if (rc == 0)
            rc = pass.visit(r, &m);
    } else if (rc == READER_DAMAGED && pass.names_damage) {
        output_warn("%s", r->load.err->msg);
        if (is_first)
            output_warn("any quotas and other settings are lost with the first header");
    }
    if (rc != READER_DAMAGED)
        return rc < 0 ? rc : 1;
    r->is_damaged = true;
    *r->load.err = (struct err){0};
    return 1;
}

static int each_member(struct restore *r, int fd, struct pass pass)
{
    struct progress *progress = r->load.progress;
    int rc;

    progress_start(progress);
    progress->visible &= r->load.mode != LOAD_LIST;
    progress->total = file_size(fd);
    rc = reader_new(fd, r->load.err, &r->reader);
    if (rc < 0)
        return rc;
    while ((rc = visit_next(r, pass)) == 1) {
        progress->done = reader_position(r->reader);
        progress_update(progress);
    }
    if (pass.names_gaps)
        name_gaps(r);
    r->load.n_damaged = reader_n_damaged(r->reader);
    r->checks_members = reader_checks_members(r->reader);
    reader_free(r->reader);
    progress_end(progress);
    return rc;
}

/* --- commands --------------------------------------------------------------------------------- */

static int open_archive(const char *path, struct err *err)
{
    int fd = strcmp(path, "-") == 0 ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC);

    if (fd < 0)
        return err_set(err, -errno, "%s: %s", path, strerror(errno));
    if (!isatty(fd))
        return fd;
    close(fd);
    return err_set(err, -EINVAL, "refusing to read an archive from a terminal");
}

/* Returns 0 if the file may be restored, and rewinds it. */
static int check_file(struct restore *r, int fd)
{
    struct err *err = r->load.err;
    int rc = each_member(r, fd, (struct pass){verify_member, .names_damage = !r->keeps_going});

    if (rc == 0 && r->is_damaged)
        rc = err_set(err, -EBADMSG, "the archive is corrupt");
    if (rc == -EBADMSG && r->checks_members)
        rc = r->keeps_going ? 0 : err_set(err, rc, "%s; " KEEP_GOING_ADVICE, err->msg);
    if (rc < 0)
        return err_wrap(err, rc, "nothing was restored");
    *err = (struct err){0};
    return lseek(fd, 0, SEEK_SET) < 0 ? -errno : 0;
}

static bool is_in_doubt(const struct restore *r)
{
    return r->load.n_matches > 0 && r->coverage.doubt.msg[0] != '\0';
}

static int finish_leftovers(struct restore *r)
{
    int rc = coverage_end(&r->coverage, &r->leftovers);

    if (rc < 0)
        return rc;
    return leftovers_finish(&r->leftovers, r->load.selection, !r->is_damaged && !is_in_doubt(r));
}

static int restore_archive(struct restore *r, const char *path, int fd)
{
    struct pass pass = {restore_member, .names_damage = true, .names_gaps = true};
    int rc = load_prepare(&r->load);

    if (rc == 0 && strcmp(path, "-") != 0 && file_size(fd) > 0)
        rc = check_file(r, fd);
    if (rc == 0)
        rc = loader_new(&r->load, &r->loader);
    if (rc == 0)
        rc = loader_finish(r->loader, each_member(r, fd, pass));
    if (rc == 0 && r->load.n_matches > 0)
        rc = finish_leftovers(r);
    return loader_close(r->loader, rc);
}

static int explain_no_match(const struct restore *r)
{
    int len = (int)min_u64(r->typed.prefix.len, 150);

    if (r->typed.prefix.len == 0) {
        output_warn("the archive has no keys; check the command that wrote it");
        return 0;
    }
    if (r->first_key.msg[0] == '\0')
        return err_set(r->load.err, -ENOENT,
                       "the archive has no keys; check the command that wrote it");
    if (r->typed.is_path)
        return err_set(
            r->load.err, -ENOENT,
            "the archive has no file or directory '%.*s'; its first key is '%.150s', and "
            "'tar -tf' lists all",
            len, r->typed.prefix.data, r->first_key.msg);
    return err_set(r->load.err, -ENOENT,
                   "no key in the archive begins with '%.*s'; its first is '%.150s', and 'tar -tf' "
                   "lists all. --prefix only selects keys: to import into a directory, pass --into",
                   len, r->typed.prefix.data, r->first_key.msg);
}

/* Returns the exit code, or -errno. */
static int report(const struct restore *r, bool json, const char *verb, const char *remedy)
{
    int rc = load_report(&r->load, json, verb);

    if (rc == EXIT_OK && r->load.deletes && is_in_doubt(r))
        rc = EXIT_ATTENTION;
    if (rc < 0 || !r->is_damaged)
        return rc;
    return err_set(r->load.err, EXIT_FAILED,
                   "the archive is corrupt; damaged keys: %" PRIu64 "; %s", r->load.n_damaged,
                   remedy);
}

static int read_options(struct restore *r, struct ctl *ctl, struct err *err)
{
    /* With --into, the selection is of the archive's names, which may be any. */
    int rc = selection_parse(ctl, ctl_option(ctl, "into") != NULL ? PATH_LOOKS : PATH_CHANGES,
                             &r->typed, err);

    if (rc == EXIT_OK)
        rc = into_parse(ctl, r->typed.prefix, &r->load.into, err);
    r->load.selection =
        (struct key_selection){below_into(r, r->typed.prefix, &r->selected), r->typed.is_path};
    r->load.target = r->load.selection.prefix;
    r->load.is_path = r->typed.is_path;
    r->coverage.into = r->load.into;
    load_read_options(&r->load, ctl);
    return rc == EXIT_OK ? r->selected.err : rc;
}

static void restore_fini(struct restore *r)
{
    settings_fini(&r->settings);
    link_table_fini(&r->stand_ins);
    leftovers_fini(&r->leftovers);
    coverage_fini(&r->coverage);
    load_release(&r->load);
    buf_fini(&r->selected);
    buf_fini(&r->key);
    buf_fini(&r->copy_of);
    buf_fini(&r->prefix);
}

static int run_restore(struct ctl *ctl, struct err *err)
{
    struct progress progress = {0};
    struct restore r = {.load = {.progress = &progress, .err = err},
                        .leftovers.load = &r.load,
                        .keeps_going = ctl_option(ctl, "keep-going") != NULL};
    const char *verb = load_mode_of(ctl) == LOAD_STORE ? "Restored" : "Would restore";
    int fd = -1, rc = read_options(&r, ctl, err);

    if (rc == 0 && (fd = open_archive(ctl->operands[0], err)) < 0)
        rc = fd;
    if (rc == 0)
        rc = ctl_connect(ctl, err);
    r.load.cluster = ctl->cluster;
    if (rc == 0)
        rc = restore_archive(&r, ctl->operands[0], fd);
    if (rc == 0 && r.load.n_matches + r.load.n_damaged + r.load.n_missing + r.load.n_reserved == 0)
        rc = explain_no_match(&r);
    /* Last, because the saved keys may exceed a quota. */
    if (rc == 0 && r.load.selection.prefix.len == 0 && r.load.mode == LOAD_STORE)
        r.load.applied = settings_restore(ctl, &r.settings);
    if (fd >= 0)
        close(fd);
    if (rc == 0)
        rc = report(&r, ctl->json, verb, "restore any from another backup");
    restore_fini(&r);
    return rc;
}

static int run_verify(struct ctl *ctl, struct err *err)
{
    struct restore r = {.load = {.progress = &(struct progress){0}, .err = err}};
    int fd = open_archive(ctl->operands[0], err), rc;

    if (fd < 0)
        return fd;
    rc = each_member(
        &r, fd, (struct pass){verify_and_date_member, .names_damage = true, .names_gaps = true});
    close(fd);
    settings_fini(&r.settings);
    return rc < 0 ? rc : report(&r, ctl->json, "Verified", KEEP_GOING_ADVICE);
}

const struct command restore_command = {
    .name = "restore",
    .operands = "FILE|-",
    .summary = "Load a backup or another tar archive.",
    .details = "FILE is verified before anything is written; standard input is verified as it is "
               "read. Each key is restored completely or not at all. Keys that the archive lacks "
               "are named, and only `--delete` deletes them. "
               "A new cluster also gets the quotas, the snapshot schedule and the "
               "trash's settings of a full backup.",
    .example = "--overwrite team.tar",
    .manual = "#restore",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .options = {SELECTION_OPTIONS,
                INTO_OPTION,
                LOAD_OPTIONS,
                {.name = "keep-going", .help = "Restore the intact keys of a damaged FILE."}},
    .run = run_restore,
};

const struct command verify_command = {
    .name = "verify",
    .operands = "FILE|-",
    .summary = "Check a backup, without contacting the cluster.",
    .details =
        "It also prints when the newest key was changed, which shows how recent the backup is.",
    .example = "team.tar",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .run = run_verify,
};
