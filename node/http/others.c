/* others.c - the mode decides alone: an ACL's entry for others always equals its last bits. */
#include "node/http/others.h"

#include <assert.h>
#include <string.h>
#include <sys/stat.h>

#define SHALLOW_DIRECTORIES 8U

static bool grants(const struct record *rec, uint32_t bit)
{
    return !record_is_live(rec) || rec->mode == 0 || (rec->mode & bit) != 0;
}

bool others_may_read(const struct record *file)
{
    return grants(file, S_IROTH);
}

bool others_may_search(const struct record *marker)
{
    return grants(marker, S_IXOTH);
}

struct others_walk others_walk_begin(size_t dir_len)
{
    assert(dir_len > 0);
    return (struct others_walk){.state = WALK_DIRECTORY, .next = dir_len - 1};
}

struct span others_walk_next(struct others_walk *w, struct span file)
{
    const uint8_t *slash;

    assert(w->next < file.len);
    slash = memchr(file.data + w->next, '/', file.len - w->next);
    if (slash == NULL)
        return (struct span){0};
    if (w->state == WALK_DIRECTORY && w->n_directories == SHALLOW_DIRECTORIES) {
        w->state = WALK_FILE;
        return file;
    }
    if (w->state == WALK_FILE)
        w->state = WALK_DEEP_DIRECTORY;
    w->n_directories++;
    w->next = (size_t)(slash - file.data) + 1;
    return span_of(file.data, w->next);
}
