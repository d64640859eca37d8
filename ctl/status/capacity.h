/* capacity.h - prints how well the ring uses the disks, or nothing if that is not known. */
#ifndef KVFS_CTL_STATUS_CAPACITY_H
#define KVFS_CTL_STATUS_CAPACITY_H

#include "common/base/json.h"
#include "common/status/disks.h"

void disks_print_gain(const struct disks *d);
void disks_print_unusable(const struct disks *d); /* those that no weights can fill */
/* Adds the member "capacity" to an open object. `fitted` is a ring with new weights, or NULL. */
void disks_json(const struct disks *d, const struct ring *fitted, struct json *j);

#endif
