/* files.h - the files of node/page, which the build embeds with node/page/embed.sh. */
#ifndef KVFS_NODE_PAGE_FILES_H
#define KVFS_NODE_PAGE_FILES_H

#include "common/base/buf.h"

struct page_file {
    const char *name; /* NULL ends the table */
    const char *content_type;
    struct span bytes;
};

extern const struct page_file page_files[];

#endif
