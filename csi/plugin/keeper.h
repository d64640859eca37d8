/*
 * keeper.h - the parent process of one volume's kvfs. It records whether kvfs has mounted, and how
 * it ended, so that a plugin that was started later can find out.
 */
#ifndef KVFS_CSI_PLUGIN_KEEPER_H
#define KVFS_CSI_PLUGIN_KEEPER_H

#include "csi/plugin/options.h"

#define KEEPER_PROGRAM "kvfs-csi-keeper"

/* Makes the mount o->keep as its record says, and blocks until kvfs ends. 0, or -errno. */
int keeper_run(const struct plugin_options *o, struct err *why);

#endif
