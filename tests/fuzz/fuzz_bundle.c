/* fuzz_bundle.c - the inputs of kvctl install: a bundle, a mount point and a node's options. */
#include <stdlib.h>
#include <string.h>

#include "ctl/deploy/bundle_format.h"
#include "ctl/deploy/mount_point.h"
#include "ctl/deploy/node_unit.h"
#include "tests/fuzz/fuzz.h"

static void check_decoded(struct bundle *b)
{
    struct bundle again = {0}, truncated = {0};
    struct buf text = {0};

    CLAIM(bundle_encode(b, &text, NULL) == 0);
    CLAIM(bundle_decode(buf_span(&text), &again, NULL) == 0);
    CLAIM(bundle_decode(span_of(text.data, text.len - 1), &truncated, NULL) < 0);
    CLAIM((b->addr != NULL) == (b->files[BUNDLE_NODE_TOKEN].len > 0));
    for (enum bundle_file file = 0; file < N_BUNDLE_FILES; file++) {
        struct bundle_file_name name = bundle_file_name(b, file);

        CLAIM(strpbrk(name.text, "/ \n") == NULL && strcmp(name.text, "ca.key") != 0);
        CLAIM(span_eq(buf_span(&b->files[file]), buf_span(&again.files[file])));
    }
    (void)bundle_check(b, NULL);
    bundle_fini(&truncated);
    bundle_fini(&again);
    buf_fini(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = strndup((const char *)data, size), path[PATH_MAX];
    struct bundle b = {0};

    if (bundle_decode(span_of(data, size), &b, NULL) == 0)
        check_decoded(&b);
    if (mount_point_parse(text, path, NULL) == 0)
        CLAIM(path[0] == '/' && !strpbrk(path, "\t\n\\") && !strstr(path, "/../"));
    if (node_unit_mentions_listen(span_of(data, size)))
        CLAIM(memmem(data, size, "-l", 2) != NULL);
    bundle_fini(&b);
    free(text);
    return 0;
}
