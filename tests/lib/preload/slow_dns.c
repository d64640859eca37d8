/*
 * slow_dns.c - a name server for LD_PRELOAD. Each file in the directory $KVFS_TEST_HOSTS is a host
 * name, and holds its IP address. A lookup takes 1.2 s, or the milliseconds in the file NAME.ms,
 * and never leaves the process.
 */
#include <dlfcn.h>
#include <limits.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#define LOOKUP_MS 1200

static bool read_file(const char *name, const char *suffix, char *text, int cap)
{
    const char *dir = getenv("KVFS_TEST_HOSTS");
    char path[PATH_MAX];
    bool found;
    FILE *file;

    if (dir == NULL)
        return false;
    (void)snprintf(path, sizeof(path), "%s/%s%s", dir, name, suffix);
    file = fopen(path, "re");
    if (file == NULL)
        return false;
    found = fgets(text, cap, file) != NULL;
    (void)fclose(file);
    return found;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *req,
                struct addrinfo **pai)
{
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
    struct addrinfo numeric = req != NULL ? *req : (struct addrinfo){0};
    char ip[INET6_ADDRSTRLEN], ms[16];
    int status;

    *(void **)&real = dlsym(RTLD_NEXT, "getaddrinfo");
    numeric.ai_flags |= AI_NUMERICHOST;
    status = real(name, service, &numeric, pai);
    if (status != EAI_NONAME || name == NULL)
        return status;
    (void)poll(NULL, 0,
               read_file(name, ".ms", ms, sizeof(ms)) ? (int)strtol(ms, NULL, 10) : LOOKUP_MS);
    return read_file(name, "", ip, sizeof(ip)) ? real(ip, service, &numeric, pai) : EAI_NONAME;
}
