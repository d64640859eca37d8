/*
 * epoll_guard.c - replaces epoll_wait() in all of kvnode, libmicrohttpd included.
 *
 * A thread of that library asks for 128 events. If it gets as many, it calls epoll_wait() again,
 * with the same timeout, before it handles any. So exactly 128 ready connections wait until
 * something else happens in that thread. Returning one event less ends its loop; the rest stay
 * queued for the next call.
 */
#include <stddef.h>
#include <sys/epoll.h>

#define LIBRARY_EVENTS_MAX 128

int epoll_wait(int epfd, struct epoll_event *events, int maxevents, int timeout)
{
    return epoll_pwait(epfd, events, maxevents - (maxevents == LIBRARY_EVENTS_MAX), timeout, NULL);
}
