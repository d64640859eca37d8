/* list.h - an intrusive doubly linked list. The head is a node without an element. */
#ifndef KVFS_COMMON_BASE_LIST_H
#define KVFS_COMMON_BASE_LIST_H

#include <stdbool.h>
#include <stddef.h>

struct list {
    struct list *prev, *next;
};

/* The struct whose `member` is at address `ptr`. */
#define container_of(ptr, type, member) ((type *)(void *)((char *)(ptr)-offsetof(type, member)))

static inline void list_init(struct list *l)
{
    l->prev = l->next = l;
}

static inline bool list_empty(const struct list *l)
{
    return l->next == l;
}

/* Inserts `item` before `at`. If `at` is the head, that is the end of the list. */
static inline void list_insert(struct list *at, struct list *item)
{
    item->prev = at->prev;
    item->next = at;
    at->prev->next = item;
    at->prev = item;
}

/* Removes `item` and leaves it an empty list of its own, so removing it twice is harmless. */
static inline void list_remove(struct list *item)
{
    item->prev->next = item->next;
    item->next->prev = item->prev;
    list_init(item);
}

/* Moves `item` from its list, if it is in one, to before `at`, which must be another node. */
static inline void list_move(struct list *at, struct list *item)
{
    list_remove(item);
    list_insert(at, item);
}

/* Moves all items of `from` to the end of `to`, in constant time. */
static inline void list_splice(struct list *to, struct list *from)
{
    if (list_empty(from))
        return;
    from->next->prev = to->prev;
    from->prev->next = to;
    to->prev->next = from->next;
    to->prev = from->prev;
    list_init(from);
}

#endif
