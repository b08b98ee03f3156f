/* Preloaded into a proxy, this adds seconds to its clocks. shifted_clocks.rs writes them into the file that
 * SHIFTED_CLOCKS names. The file is mapped at the start, since threads in the sandbox cannot open it. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile struct offsets {
    int64_t date;
    int64_t uptime;
} *offsets;

static __typeof__(clock_gettime) *libc_gettime;
static __typeof__(clock_nanosleep) *libc_nanosleep;
static __typeof__(syscall) *libc_syscall;

__attribute__((constructor)) static void map_offsets(void) {
    libc_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    libc_nanosleep = dlsym(RTLD_NEXT, "clock_nanosleep");
    libc_syscall = dlsym(RTLD_NEXT, "syscall");
    FILE *file = fopen(getenv("SHIFTED_CLOCKS"), "r");
    if (file == NULL)
        abort();
    offsets = mmap(NULL, sizeof *offsets, PROT_READ, MAP_SHARED, fileno(file), 0);
    fclose(file);
}

static int64_t offset_of(clockid_t clock) {
    switch (clock) {
    case CLOCK_REALTIME:
    case CLOCK_REALTIME_COARSE:
        return offsets->date + offsets->uptime;
    case CLOCK_MONOTONIC:
    case CLOCK_MONOTONIC_COARSE:
    case CLOCK_BOOTTIME:
        return offsets->uptime;
    default:
        return 0;
    }
}

/* A deadline by the kernel's clock. One from before the last shift may lie before the boot. */
static struct timespec unshifted(clockid_t clock, const struct timespec *deadline) {
    int64_t seconds = deadline->tv_sec - offset_of(clock);
    return (struct timespec){.tv_sec = seconds < 0 ? 0 : seconds, .tv_nsec = deadline->tv_nsec};
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int status = libc_gettime(clock, time);
    if (status == 0)
        time->tv_sec += offset_of(clock);
    return status;
}

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *rest) {
    if (!(flags & TIMER_ABSTIME))
        return libc_nanosleep(clock, flags, time, rest);
    struct timespec deadline = unshifted(clock, time);
    return libc_nanosleep(clock, flags, &deadline, rest);
}

/* Rust's standard library waits for locks and channels with an absolute deadline. */
long syscall(long number, ...) {
    long args[6];
    va_list list;
    va_start(list, number);
    for (int i = 0; i < 6; i++)
        args[i] = va_arg(list, long);
    va_end(list);
    struct timespec deadline;
    if (number == SYS_futex && (int)args[1] == FUTEX_WAIT_BITSET_PRIVATE && args[3] != 0) {
        deadline = unshifted(CLOCK_MONOTONIC, (const struct timespec *)args[3]);
        args[3] = (long)&deadline;
    }
    return libc_syscall(number, args[0], args[1], args[2], args[3], args[4], args[5]);
}
