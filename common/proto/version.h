/* version.h - the version that all programs report. meson.build reads it from here. */
#ifndef KVFS_COMMON_PROTO_VERSION_H
#define KVFS_COMMON_PROTO_VERSION_H

#define KVFS_VERSION "0.12.0"

#endif
