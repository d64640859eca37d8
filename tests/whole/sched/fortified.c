/* fortified.c - replaces the variants that _FORTIFY_SOURCE calls instead of replaced functions. */
#undef _FORTIFY_SOURCE

#include <assert.h>
#include <poll.h>
#include <unistd.h>

int __wrap___gethostname_chk(char *out, size_t len, size_t size);
int __wrap___gethostname_chk(char *out, size_t len, size_t size)
{
    assert(len <= size);
    return gethostname(out, len);
}

ssize_t __wrap___read_chk(int fd, void *out, size_t len, size_t size);
ssize_t __wrap___read_chk(int fd, void *out, size_t len, size_t size)
{
    assert(len <= size);
    return read(fd, out, len);
}

int __wrap___poll_chk(struct pollfd *fds, nfds_t n, int timeout_ms, size_t size);
int __wrap___poll_chk(struct pollfd *fds, nfds_t n, int timeout_ms, size_t size)
{
    assert(n <= size / sizeof(*fds));
    return poll(fds, n, timeout_ms);
}
