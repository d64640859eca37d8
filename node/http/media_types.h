/* media_types.h - maps file name extensions to media types. A table is immutable. */
#ifndef KVFS_NODE_HTTP_MEDIA_TYPES_H
#define KVFS_NODE_HTTP_MEDIA_TYPES_H

#include "common/base/buf.h"

#define MEDIA_TYPES_PATH "/etc/mime.types"
#define MEDIA_TYPE_DEFAULT "application/octet-stream"

struct media_types;

/*
 * Parses lines of the form "TYPE EXTENSION...", and skips comments and invalid lines. The first
 * type of an extension counts. The types that web pages need are built in, and come last.
 * Does not borrow the text. Returns NULL if out of memory.
 */
struct media_types *media_types_parse(struct span text);
/* The same for a file, which counts as empty if it cannot be read. Blocks. */
struct media_types *media_types_load(const char *path);
void media_types_free(struct media_types *t); /* NULL is allowed */
/* Returns the Content-Type for a path, borrowed from t; or MEDIA_TYPE_DEFAULT. Ignores case. */
const char *media_types_find(const struct media_types *t, struct span path);
/* True for the type of a script, a style sheet or a font. */
bool media_type_is_page_asset(const char *type);
/* True for audio and video. */
bool media_type_is_playable(struct span type);

#endif
