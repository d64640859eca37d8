/*
 * main.c - fill-reference, which copies the programs' tables of options into files.
 *
 *   fill-reference FILE               prints the result
 *   fill-reference --update FILE...   writes it back
 *
 * A comment "generated: SUBJECT" at the start of a line asks for text in the file's format.
 * SUBJECT is a program, "kvctl commands", or "kvctl" and one command. In Markdown, the text
 * replaces everything up to "<!-- end -->".
 */
#include "packaging/reference/formats.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/text.h"
#include "ctl/commands.h"

/* The headers that declare these cannot be combined, because each has a struct options. */
extern const struct cli_section kvnode_options[], kvfs_options[];
extern const struct cli_section csi_plugin_options[], csi_provisioner_options[];
extern const struct cli_section csi_volumes_options[];

#define NOT_BUILT 1 /* from add_subject(): this build lacks the program, so its text is kept */

static const struct command *find_command(const char *name)
{
    for (const struct command_group *group = kvctl_commands; group->title != NULL; group++) {
        for (const struct command *const *at = group->commands; *at != NULL; at++) {
            if (strcmp((*at)->name, name) == 0)
                return *at;
        }
    }
    return NULL;
}

static int add_subject(struct buf *out, const struct format *format, const char *subject,
                       struct err *err)
{
    const struct command *command =
        strncmp(subject, "kvctl ", 6) == 0 ? find_command(subject + 6) : NULL;

    if (command != NULL)
        format->add_table(out, subject,
                          (struct cli_section[]){{subject, CLI_DASHED, command->options}, {0}});
    else if (strcmp(subject, "kvctl commands") == 0)
        format->add_commands(out, kvctl_commands);
    else if (strcmp(subject, "kvctl") == 0)
        format->add_table(out, subject, kvctl_options);
    else if (strcmp(subject, "kvfs") == 0)
        format->add_table(out, subject, kvfs_options);
    else if (strcmp(subject, "kvnode") == 0)
        format->add_table(out, subject, kvnode_options);
#ifdef HAVE_CSI
    else if (strcmp(subject, "kvfs-csi-plugin") == 0)
        format->add_table(out, subject, csi_plugin_options);
    else if (strcmp(subject, "kvfs-csi-provisioner") == 0)
        format->add_table(out, subject, csi_provisioner_options);
    else if (strcmp(subject, "kvfs-csi-volumes") == 0)
        format->add_table(out, subject, csi_volumes_options);
#else
    else if (span_has_prefix(span_str(subject), span_str("kvfs-csi-")))
        return NOT_BUILT;
#endif
    else
        return err_set(err, -EINVAL, "unknown subject '%s'", subject);
    return 0;
}

/* Appends the text that a marker line asks for, and skips its previous version in *rest. */
static int replace_region(struct buf *out, const struct format *format, struct span line,
                          struct span *rest, struct err *err)
{
    struct span tail = text_from(line, strlen(format->marker));
    const uint8_t *end = memmem(tail.data, tail.len, "-->", strlen("-->"));
    struct span words = text_trim(end ? span_of(tail.data, (size_t)(end - tail.data)) : tail);
    char subject[64];
    int code;

    snprintf(subject, sizeof(subject), "%.*s", (int)words.len, (const char *)words.data);
    code = add_subject(out, format, subject, err);
    if (code < 0)
        return code;
    if (code == NOT_BUILT || format->end == NULL)
        return 0;
    while (rest->len > 0 && !span_has_prefix(*rest, span_str(format->marker))) {
        if (span_eq(text_until(rest, '\n'), span_str(format->end))) {
            buf_addf(out, "%s\n", format->end);
            return 0;
        }
    }
    return err_set(err, -EINVAL, "the line '%s' is missing after '%s'", format->end, subject);
}

static int fill(struct buf *out, struct span rest, struct err *err)
{
    static const struct format *const formats[] = {&man_format, &markdown_format,
                                                   &completion_format, NULL};

    while (rest.len > 0) {
        struct span line = text_until(&rest, '\n');

        buf_add_span(out, line);
        buf_u8(out, '\n');
        for (const struct format *const *at = formats; *at != NULL; at++) {
            if (span_has_prefix(line, span_str((*at)->marker)) &&
                replace_region(out, *at, line, &rest, err) < 0)
                return -EINVAL;
        }
    }
    return out->err < 0 ? err_set(err, out->err, "out of memory") : 0;
}

static int read_file(const char *path, struct buf *out, struct err *err)
{
    FILE *file = fopen(path, "r");
    bool has_failed;
    int c;

    if (file == NULL)
        return err_set(err, -EIO, "%s", strerror(errno));
    while ((c = getc(file)) != EOF)
        buf_u8(out, (uint8_t)c);
    has_failed = ferror(file) || out->err < 0;
    fclose(file);
    return has_failed ? err_set(err, -EIO, "cannot read it") : 0;
}

/* Closes the file, which is NULL if it could not be opened. */
static int write_and_close(FILE *file, struct span text, struct err *err)
{
    bool is_written;

    if (file == NULL)
        return err_set(err, -EIO, "%s", strerror(errno));
    is_written = text.len == 0 || fwrite(text.data, text.len, 1, file) == 1;
    if (fclose(file) != 0 || !is_written)
        return err_set(err, -EIO, "cannot write the result: %s", strerror(errno));
    return 0;
}

static int process(const char *path, bool updates, struct err *err)
{
    struct buf before = {0}, after = {0};
    int code = read_file(path, &before, err);

    if (code == 0)
        code = fill(&after, buf_span(&before), err);
    if (code == 0)
        code = write_and_close(updates ? fopen(path, "w") : stdout, buf_span(&after), err);
    buf_fini(&before);
    buf_fini(&after);
    return code;
}

int main(int argc, char **argv)
{
    bool updates = argc > 1 && strcmp(argv[1], "--update") == 0;
    struct err err;

    if (updates ? argc < 3 : argc != 2) {
        fputs("usage: fill-reference FILE\n       fill-reference --update FILE...\n", stderr);
        return 2;
    }
    for (int i = updates ? 2 : 1; i < argc; i++) {
        if (process(argv[i], updates, &err) < 0) {
            fprintf(stderr, "fill-reference: %s: %s\n", argv[i], err.msg);
            return 1;
        }
    }
    return 0;
}
