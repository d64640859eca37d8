/* wire MICROSECONDS: a network that delays every packet, also on kernels without netem.
 *
 * Creates the TUN device "wire" twice: in the caller's network namespace, and in a new one that
 * the process then stays in. What is sent through one device arrives at the other, in order. */
#include <err.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/queue.h>
#include <time.h>
#include <unistd.h>

enum { PACKET_MAX = 65535, NS_PER_US = 1000, NS_PER_S = 1000000000 };

struct packet {
    STAILQ_ENTRY(packet) link;
    int64_t arrival_ns;
    int destination;
    size_t len;
    char data[];
};

/* All packets take equally long, so one queue holds both directions in order of arrival. */
STAILQ_HEAD(packets, packet);

static int64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * NS_PER_S + now.tv_nsec;
}

static int create_device(void)
{
    struct ifreq device = {.ifr_name = "wire", .ifr_flags = IFF_TUN | IFF_NO_PI};
    int fd = open("/dev/net/tun", O_RDWR);
    if (fd < 0 || ioctl(fd, TUNSETIFF, &device) != 0)
        err(1, "cannot create a device with /dev/net/tun");
    return fd;
}

static void take(struct packets *in_flight, int source, int destination, int64_t delay_ns)
{
    static char data[PACKET_MAX];
    ssize_t len = read(source, data, sizeof data);
    struct packet *packet = len < 0 ? NULL : malloc(sizeof *packet + (size_t)len);
    if (!packet)
        err(1, "cannot take a packet");
    packet->arrival_ns = now_ns() + delay_ns;
    packet->destination = destination;
    packet->len = (size_t)len;
    memcpy(packet->data, data, packet->len);
    STAILQ_INSERT_TAIL(in_flight, packet, link);
}

/* Delivers the packets that are due. Returns the time until the next, or a second if none is. */
static struct timespec deliver(struct packets *in_flight)
{
    for (struct packet *packet; (packet = STAILQ_FIRST(in_flight));) {
        int64_t left_ns = packet->arrival_ns - now_ns();
        if (left_ns > 0)
            return (struct timespec){left_ns / NS_PER_S, left_ns % NS_PER_S};
        if (write(packet->destination, packet->data, packet->len) < 0)
            warn("lost a packet");
        STAILQ_REMOVE_HEAD(in_flight, link);
        free(packet);
    }
    return (struct timespec){.tv_sec = 1};
}

int main(int argc, char **argv)
{
    int64_t delay_ns = argc == 2 ? strtoll(argv[1], NULL, 10) * NS_PER_US : 0;
    if (delay_ns <= 0)
        errx(2, "usage: wire MICROSECONDS");
    struct pollfd ends[2] = {{.fd = create_device(), .events = POLLIN}, {.events = POLLIN}};
    if (unshare(CLONE_NEWNET) != 0)
        err(1, "cannot create a network namespace");
    ends[1].fd = create_device();
    prctl(PR_SET_TIMERSLACK, 1); /* by default, every wait may take 50 microseconds more */

    struct packets in_flight = STAILQ_HEAD_INITIALIZER(in_flight);
    for (;;) {
        struct timespec timeout = deliver(&in_flight);
        if (ppoll(ends, 2, &timeout, NULL) < 0)
            err(1, "ppoll");
        for (int i = 0; i < 2; i++)
            if (ends[i].revents)
                take(&in_flight, ends[i].fd, ends[1 - i].fd, delay_ns);
    }
}
