/* Preloaded into Homing, makes it sleep as on Linux before 6.15: io_uring offers no wait without iowait. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/io_uring.h>
#include <stdarg.h>
#include <sys/syscall.h>

/* IORING_FEAT_NO_IOWAIT, which older headers lack. */
#define NO_IOWAIT (1U << 17)

long syscall(long number, ...) {
    static long (*next)(long, ...);
    long arguments[6];
    va_list list;
    va_start(list, number);
    for (int at = 0; at < 6; at++) {
        arguments[at] = va_arg(list, long);
    }
    va_end(list);
    if (!next) {
        next = dlsym(RTLD_NEXT, "syscall");
    }
    long result = next(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], arguments[5]);
    if (number == SYS_io_uring_setup && result >= 0) {
        ((struct io_uring_params *)arguments[1])->features &= ~NO_IOWAIT;
    }
    return result;
}
