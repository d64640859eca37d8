/*
 * main.c - kvctl, the administration tool. Each command has a file of its name, in these folders:
 *
 *   archive/    the file format of backups
 *   base/       the command line, output, the connection to the cluster
 *   status/     surveys the nodes, and diagnoses what they report
 *   watch/      follows the change feed, and confirms each change with a quorum
 *   backup/     keeps a window of calls under way, and moves values by download and upload
 *   snapshot/   edits the catalog; a restore compares a cut with a snapshot, and rolls keys back
 *   usage/      du and quotas
 *   ring/       turns operands into a change, shows its plan, proposes it, follows the transition
 *   security/   the CA, certificates and tokens
 *   deploy/     bundles a machine's files; install checks them, plans its changes, and applies them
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

extern const struct command init_command, cert_command, bundle_command, install_command;
extern const struct command status_command, upgrade_command, watch_command;
extern const struct command backup_command, restore_command, verify_command;
extern const struct command token_create_command, token_list_command, token_revoke_command;
extern const struct command node_add_command, node_remove_command, node_move_command;
extern const struct command node_set_command, config_command, ring_balance_command;
extern const struct command ring_set_command, ring_status_command, ring_abort_command;
extern const struct command snapshot_create_command, snapshot_list_command, snapshot_delete_command;
extern const struct command snapshot_restore_command, snapshot_schedule_command;
extern const struct command du_command, quota_set_command, quota_list_command, quota_remove_command;

static const struct command_group groups[] = {
    {"Cluster",
     {&init_command, &bundle_command, &install_command, &status_command, &watch_command,
      &config_command, &upgrade_command}},
    {"Nodes and key placement",
     {&node_add_command, &node_remove_command, &node_move_command, &node_set_command,
      &ring_set_command, &ring_balance_command, &ring_status_command, &ring_abort_command}},
    {"Security",
     {&cert_command, &token_create_command, &token_list_command, &token_revoke_command}},
    {"Space", {&du_command, &quota_set_command, &quota_list_command, &quota_remove_command}},
    {"Snapshots",
     {&snapshot_create_command, &snapshot_list_command, &snapshot_delete_command,
      &snapshot_restore_command, &snapshot_schedule_command}},
    {"Backups", {&backup_command, &restore_command, &verify_command}},
    {0},
};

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

    result = command_parse(groups, argc, argv, &ctl, &err);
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
