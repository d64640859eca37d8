/* places.c - the paths of a tree, and the random arguments of its operations. */
#include <string.h>

#include "tests/whole/trees/tree.h"

#define N_FILE_NAMES 3U /* the others are mostly for directories */
#define TRIES_MAX 8U

/* As keys, "d-2/" and "d.txt" sort between "d" and "d/". */
static const char *const names[N_NAMES] = {"f", "f.1", "d.txt", "d", "d-2"};

unsigned parent_of(unsigned place)
{
    assert(place > 0);
    return (place - 1) / N_NAMES;
}

unsigned child_of(unsigned place, unsigned i)
{
    return (unsigned)min_u64(place * N_NAMES + 1 + i, NOWHERE);
}

bool is_within(unsigned place, unsigned dir)
{
    while (place > dir)
        place = parent_of(place);
    return place == dir;
}

const char *name_of(unsigned place)
{
    return names[(place - 1) % N_NAMES];
}

struct key key_at(const struct tree *t, unsigned place)
{
    return place == 0 ? t->dir : key_of("%s/%s", key_at(t, parent_of(place)).text, name_of(place));
}

struct key path_at(const struct tree *t, unsigned place)
{
    return key_of("%s", key_at(t, place).text + strlen(session_of(t)->seat->subdir));
}

struct key bucket_of(const struct tree *t)
{
    return key_of("%.*s", (int)strlen(t->area->dir) - 1, t->area->dir);
}

struct item *item_at(const struct tree *t, unsigned place)
{
    return place != NOWHERE ? t->places[place]->item : NULL;
}

unsigned place_of(const struct tree *t, const struct item *it)
{
    unsigned place = 0;

    while (place < N_PLACES && item_at(t, place) != it)
        place++;
    return place;
}

bool has_parent(const struct tree *t, unsigned place)
{
    return is_a(item_at(t, parent_of(place)), S_IFDIR);
}

bool has_entries(const struct tree *t, unsigned place)
{
    for (unsigned i = 0; i < N_NAMES; i++)
        if (item_at(t, child_of(place, i)) != NULL)
            return true;
    return false;
}

/* --- drawing --- */

static unsigned draw_child(unsigned dir, bool is_for_directory)
{
    return child_of(dir, (unsigned)(is_for_directory ? draw_between(N_FILE_NAMES, N_NAMES - 1)
                                                     : draw_between(0, N_FILE_NAMES - 1)));
}

static unsigned draw_parent(const struct tree *t)
{
    unsigned dir = 0;

    while (chance(450)) {
        unsigned below = draw_child(dir, true);
        const struct item *it = item_at(t, below);

        if (child_of(below, 0) == NOWHERE || (it != NULL ? it->type != S_IFDIR : chance(950)))
            break;
        dir = below;
    }
    return dir;
}

static bool grants_wishes(const struct tree *t, unsigned place, unsigned wishes)
{
    const struct item *it = item_at(t, place);
    bool is_dir = it != NULL ? it->type == S_IFDIR : (place - 1) % N_NAMES >= N_FILE_NAMES;

    return !(wishes & (it != NULL ? VACANT : TAKEN)) &&
           !(wishes & (is_dir ? FOR_FILE : FOR_DIRECTORY));
}

unsigned draw_place(struct tree *t, unsigned wishes)
{
    unsigned place, n_tries = chance(70) ? 1 : TRIES_MAX;

    do {
        place = t->focus[chance(500)];
        if (place == 0 || !has_parent(t, place) || chance(450)) {
            unsigned dir = draw_parent(t);

            place = draw_child(dir, chance(wishes & FOR_DIRECTORY ? 900 : 150));
        }
    } while (--n_tries > 0 && !grants_wishes(t, place, wishes));
    if (place != t->focus[0]) {
        t->focus[1] = t->focus[0];
        t->focus[0] = place;
    }
    return place;
}

/* Often moves a number to the edge of a page, a block or an inline value, or next to it. */
static size_t snap(size_t n)
{
    size_t unit = chance(300) ? 4096 : 32768;

    if (n < unit || chance(600))
        return n;
    return n / unit * unit - 1 + (chance(600) ? 1 : draw_between(0, 2));
}

size_t draw_len(const struct tree *t)
{
    return snap(chance(250) ? draw_between(1, t->len_max) : draw_scale(1, t->len_max));
}

size_t draw_offset(const struct tree *t, size_t size)
{
    if (chance(250))
        return chance(500) ? 0 : size;
    return snap(draw_between(0, chance(750) ? size : 2 * t->len_max));
}
