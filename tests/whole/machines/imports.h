/* imports.h - makes a shared library call the simulation's replacements for libc. */
#ifndef KVFS_TESTS_WHOLE_MACHINES_IMPORTS_H
#define KVFS_TESTS_WHOLE_MACHINES_IMPORTS_H

/*
 * Redirects the library's calls of each NAME to __wrap_NAME, if the program exports that.
 * The linker does so only for static libraries, which not all distributions ship.
 * `library` is a part of the file's name. Does nothing if no such library is loaded.
 */
void imports_replace(const char *library);

#endif
