/* file_list.c - an array, sorted by the hash of each path and then by restic's order. */
#include "ctl/offsite/restore/file_list.h"

#include <ctype.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/base/hash.h"
#include "common/base/json.h"
#include "common/base/text.h"
#include "ctl/base/output.h"

#define REPLACEMENT_CHARACTER "\xef\xbf\xbd"
#define TAKEN UINT64_MAX

struct listed_file {
    uint64_t path_hash;
    uint64_t order; /* or TAKEN */
    struct saved_stat stat;
};

static size_t count(const struct file_list *l)
{
    return l->files.len / sizeof(struct listed_file);
}

/* --- parsing --- */

/* RFC 3339, as Go writes it. */
static bool parse_time(const json_t *node, const char *name, int64_t *out)
{
    const char *rest = json_string_value(json_object_get(node, name));
    struct tm date = {0}, zone = {0};
    uint64_t ns = 0;

    rest = rest != NULL ? strptime(rest, "%Y-%m-%dT%H:%M:%S", &date) : NULL;
    if (rest != NULL && *rest == '.') {
        for (uint64_t unit = NS_PER_S / 10; isdigit((uint8_t)rest[1]); rest++, unit /= 10)
            ns += unit * (uint64_t)(rest[1] - '0');
        rest++;
    }
    if (rest == NULL || strptime(rest, "%z", &zone) == NULL)
        return false;
    *out = (int64_t)((uint64_t)(timegm(&date) - zone.tm_gmtoff) * NS_PER_S + ns);
    return true;
}

int file_list_add(struct file_list *l, struct span json)
{
    json_t *node = json_loadb((const char *)json.data, json.len, 0, NULL);
    const char *type = json_string_value(json_object_get(node, "type"));
    const char *path = json_string_value(json_object_get(node, "path"));
    json_int_t size = json_integer_value(json_object_get(node, "size"));
    struct listed_file f = {.order = count(l), .stat.size = (uint64_t)size};
    int rc = node != NULL ? 0 : -EBADMSG;

    if (type != NULL && strcmp(type, "file") == 0) {
        if (path != NULL && size >= 0 && parse_time(node, "mtime", &f.stat.mtime_ns) &&
            parse_time(node, "ctime", &f.stat.ctime_ns) &&
            parse_time(node, "atime", &f.stat.atime_ns)) {
            f.path_hash = hash_xxh3(span_str(path));
            l->n_bytes += f.stat.size;
            if (span_has_prefix(span_str(path), span_str("/" SAVED_FILES "/")))
                l->n_bytes_in_files += f.stat.size;
            if (!l->has_only_totals)
                buf_add(&l->files, &f, sizeof(f));
        } else {
            rc = -EBADMSG;
        }
    }
    json_decref(node);
    return rc < 0 ? rc : l->files.err;
}

static int compare_files(const void *left, const void *right)
{
    const struct listed_file *a = left, *b = right;

    if (a->path_hash != b->path_hash)
        return a->path_hash < b->path_hash ? -1 : 1;
    return (a->order > b->order) - (a->order < b->order);
}

void file_list_sort(struct file_list *l)
{
    if (count(l) > 0)
        qsort(l->files.data, count(l), sizeof(struct listed_file), compare_files);
}

void file_list_fini(struct file_list *l)
{
    buf_fini(&l->files);
}

/* --- loading --- */

struct loading {
    struct file_list *list;
    bool has_met_damage;
};

static int on_message(void *loading, struct span json)
{
    return file_list_add(((struct loading *)loading)->list, json);
}

static int on_error(void *loading, struct span line)
{
    ((struct loading *)loading)->has_met_damage |= restic_damage_in_line(line) != DAMAGE_NONE;
    return 0;
}

int file_list_load(struct file_list *l, const struct repository *r, const char *backup_id,
                   const char *path, struct err *err)
{
    struct command_line c = r->restic;
    struct retries retries = {0};
    bool was_damaged = false; /* once is no proof, since a prune may have moved the data */
    int rc;

    command_line_add(&c, "--no-lock", "--json", "ls", "--recursive", backup_id, path, NULL);
    do {
        struct loading state = {.list = l};
        struct restic_listener listener = {on_message, NULL, on_error, &state,
                                           retries_idle_limit_s(&retries)};

        buf_clear(&l->files);
        l->n_bytes = l->n_bytes_in_files = 0;
        rc = restic_run(&c, listener, err);
        l->is_partial = rc == RESTIC_FAILED && state.has_met_damage && was_damaged;
        was_damaged = rc == RESTIC_FAILED && state.has_met_damage;
    } while (rc < 0 && !l->is_partial && (rc = retries_wait(&retries, rc, err)) == 0);
    file_list_sort(l);
    if (l->is_partial) {
        output_warn("a directory of the backup is damaged: %s", err->msg);
        *err = (struct err){0};
        return 0;
    }
    if (rc == -EBADMSG)
        return err_set(err, rc, "cannot read restic's list of files");
    return rc > 0 ? RESTIC_FAILED : rc;
}

/* --- searching --- */

static void add_as_listed(struct buf *out, struct span path)
{
    while (path.len > 0) {
        size_t len = utf8_char_len(path);

        buf_add_span(out, len > 0 ? span_of(path.data, len) : span_str(REPLACEMENT_CHARACTER));
        path = text_from(path, len > 0 ? len : 1);
    }
}

int file_list_take(struct file_list *l, struct span path, struct saved_stat *out)
{
    struct listed_file *files = (void *)l->files.data;
    size_t low = 0, high = count(l);
    struct buf listed = {0};
    uint64_t hash;
    int rc;

    add_as_listed(&listed, path);
    hash = hash_xxh3(buf_span(&listed));
    rc = listed.err;
    buf_fini(&listed);
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        const struct listed_file *f = &files[middle];

        if (f->path_hash < hash || (f->path_hash == hash && f->order == TAKEN))
            low = middle + 1;
        else
            high = middle;
    }
    if (rc < 0 || low == count(l) || files[low].path_hash != hash)
        return rc;
    files[low].order = TAKEN;
    *out = files[low].stat;
    return 1;
}
