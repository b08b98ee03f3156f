/* Preloaded into Homing under callgrind, by benches/counts.py. So any build can be measured as it is. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <string.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

/* Homing starts its keeper as /proc/self/exe, which is valgrind's own program here. Valgrind answers readlink with the
 * path of Homing, so that path is started instead. */
int posix_spawnp(pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions,
                 const posix_spawnattr_t *attributes, char *const arguments[], char *const environment[]) {
    __typeof__(posix_spawnp) *spawn = dlsym(RTLD_NEXT, "posix_spawnp");
    char program[PATH_MAX] = "";
    if (strcmp(file, "/proc/self/exe") == 0 && readlink(file, program, sizeof program - 1) > 0) {
        file = program;
    }
    return spawn(pid, file, actions, attributes, arguments, environment);
}

static void dump(int signal) {
    (void)signal;
    CALLGRIND_DUMP_STATS;
}

/* SIGWINCH writes the counts of its thread to a new file, and resets them. callgrind_control gets no answer. */
__attribute__((constructor)) static void install(void) {
    signal(SIGWINCH, dump);
}
