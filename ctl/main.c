/*
 * main.c - kvctl, the administration tool. Each command has a file of its name, in these folders:
 *
 *   archive/    the file format of backups
 *   base/       the command line, output, other programs, the connection to the cluster
 *   status/     surveys the nodes, and diagnoses what they report
 *   wait/       repeats surveys, and asks for passes of tasks, until a goal is reached
 *   watch/      follows the change feed, and confirms each change with a quorum
 *   backup/     keeps a window of calls under way, and moves values by download and upload
 *   snapshot/   edits the catalog; a restore compares a cut with a snapshot, and rolls keys back
 *   undo/       selects a run of removals, and brings its keys back from the trash
 *   usage/      du and quotas
 *   ring/       turns operands into a change, shows its plan, proposes it, follows the transition
 *   security/   the CA, certificates and tokens
 *   deploy/     bundles a machine's files; install checks them, plans its changes, and applies them
 *   failover/   finds the units of a service, and binds them to an exclusive mount
 *   offsite/    runs restic; job/ has it save a mounted snapshot, and restore/ gets that back
 */
#include <errno.h>
#include <locale.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"
#include "ctl/base/command.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"
#include "ctl/commands.h"

static int exit_code_of(int result)
{
    if (result == -EHOSTDOWN)
        return EXIT_UNAVAILABLE;
    if (result == -EACCES)
        return EXIT_DENIED;
    return result < 0 ? EXIT_FAILED : result;
}

int main(int argc, char **argv)
{
    struct ctl ctl = {0};
    struct err err = {0};
    int result;

    log_open_std();
    setvbuf(stderr, NULL, _IOLBF, 0);
    log_open("kvctl", LOG_LEVEL_ERROR);
    setlocale(LC_CTYPE, "C.UTF-8"); /* keys and node ids are UTF-8 whatever the user's locale */
    signal(SIGPIPE, SIG_IGN);
    signal(SIGXFSZ, SIG_IGN);

    result = command_parse(kvctl_commands, argc, argv, &ctl, &err);
    if (result == EXIT_OK && ctl.command != NULL)
        result = ctl.command->run(&ctl, &err);
    ctl_close(&ctl);
    if ((fflush(stdout) != 0 || ferror(stdout)) && result == EXIT_OK)
        result = err_set(&err, -EIO, "cannot write to standard output");

    if (result != EXIT_OK && err.msg[0] != '\0')
        output_warn("%s", err.msg);
    else if (result < 0)
        output_warn("%s", strerror(-result));
    if (result == EXIT_USAGE)
        fputs("Try 'kvctl --help'.\n", stderr);
    return exit_code_of(result);
}
