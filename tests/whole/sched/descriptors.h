/* descriptors.h - lets a simulated device answer the reads and writes of a real descriptor. */
#ifndef KVFS_TESTS_WHOLE_SCHED_DESCRIPTORS_H
#define KVFS_TESTS_WHOLE_SCHED_DESCRIPTORS_H

#include <sys/uio.h>

/* Both functions return a length or -errno, and may wait. */
struct vt_device {
    ssize_t (*read)(struct vt_device *d, const struct iovec *parts, int n);
    ssize_t (*write)(struct vt_device *d, const struct iovec *parts, int n);
};

/*
 * Returns a descriptor of /dev/null whose I/O goes to the device. As with any descriptor, dup()
 * copies that, and closing or replacing it ends that. The device must outlive all copies.
 */
int vt_device_open(struct vt_device *d);
void vt_device_close(struct vt_device *d); /* all copies that are still open */

#endif
