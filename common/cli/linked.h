/* linked.h - the libraries that are linked into this program statically, for --version. */
#ifndef KVFS_COMMON_CLI_LINKED_H
#define KVFS_COMMON_CLI_LINKED_H

/* A line "NAME VERSION" for each. Empty, except in a build with -Dportable. */
extern const char linked_libraries[];

#endif
