/* exec_self.h - runs the test's own program again, also under the emulator in $KVTEST_EMULATOR. */
#ifndef KVFS_TESTS_LIB_STORES_EXEC_SELF_H
#define KVFS_TESTS_LIB_STORES_EXEC_SELF_H

#include <limits.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

#define EXEC_SELF(...) exec_self((const char *[]){__VA_ARGS__, NULL})

/* args: up to 8 after the program's name, and NULL. Returns only if it fails. */
static inline void exec_self(const char *const *args)
{
    char self[PATH_MAX] = "";
    const char *words[11] = {getenv("KVTEST_EMULATOR"), self};
    const char **command = words[0] != NULL ? words : words + 1;

    for (unsigned i = 0; i < 8 && args[i] != NULL; i++)
        words[2 + i] = args[i];
    if (readlink("/proc/self/exe", self, sizeof(self) - 1) > 0)
        (void)execvp(command[0], (char *const *)(uintptr_t)command);
}

#endif
