/* imports.c - rewrites a shared library's global offset table; see imports.h. */
#include "tests/whole/machines/imports.h"

#include <dlfcn.h>
#include <link.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

/* Returns 0 if the library's dynamic section has no such entry. */
static uintptr_t value_of(const struct link_map *library, Elf64_Sxword tag)
{
    for (const Elf64_Dyn *entry = library->l_ld; entry->d_tag != DT_NULL; entry++)
        if (entry->d_tag == tag)
            return entry->d_un.d_val;
    return 0;
}

/* The loader relocates these addresses on most architectures, but not on all. */
static const void *table_of(const struct link_map *library, Elf64_Sxword tag)
{
    uintptr_t address = value_of(library, tag);

    return (const void *)(address < library->l_addr ? library->l_addr + address : address);
}

static void set_slot(uintptr_t slot, void *function)
{
    uintptr_t page_size = (uintptr_t)getpagesize();

    if (mprotect((void *)(slot - slot % page_size), page_size, PROT_READ | PROT_WRITE) < 0)
        abort();
    *(void **)slot = function;
}

static void replace_in(const struct link_map *library, Elf64_Sxword table, Elf64_Sxword size)
{
    const Elf64_Rela *relocations = table_of(library, table);
    const Elf64_Sym *symbols = table_of(library, DT_SYMTAB);
    const char *names = table_of(library, DT_STRTAB);

    for (size_t i = 0; i < value_of(library, size) / sizeof(*relocations); i++) {
        const Elf64_Sym *symbol = &symbols[ELF64_R_SYM(relocations[i].r_info)];
        void *replacement;
        char name[128];

        (void)snprintf(name, sizeof(name), "__wrap_%s", names + symbol->st_name);
        replacement = dlsym(RTLD_DEFAULT, name);
        if (replacement != NULL)
            set_slot(library->l_addr + relocations[i].r_offset, replacement);
    }
}

void imports_replace(const char *library)
{
    for (const struct link_map *loaded = _r_debug.r_map; loaded != NULL; loaded = loaded->l_next) {
        if (strstr(loaded->l_name, library) != NULL) {
            replace_in(loaded, DT_JMPREL, DT_PLTRELSZ);
            replace_in(loaded, DT_RELA, DT_RELASZ); /* where -fno-plt puts the calls */
        }
    }
}
