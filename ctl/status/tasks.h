/* tasks.h - the nodes' background tasks in the output of kvctl status. */
#ifndef KVFS_CTL_STATUS_TASKS_H
#define KVFS_CTL_STATUS_TASKS_H

#include "common/base/json.h"
#include "ctl/status/survey.h"

/* Prints a table of all tasks, or of those that are not idle or have failed. 0 or -ENOMEM. */
int tasks_print(const struct layout *l, const struct node_report *reports, bool all);
void tasks_put(struct json *j, const struct node_report *r); /* adds "tasks" to an open object */

#endif
