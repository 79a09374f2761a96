// launcher DELAY_FILE PROGRAM [ARGUMENT...]
//
// Becomes PROGRAM, whose syncs wait for the milliseconds in DELAY_FILE. A seccomp filter hands each sync to a
// child process, which lets it continue later: see seccomp_unotify(2). Needs Linux 5.5 and no privileges.

#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// Only SIGKILL interrupts the wait, as with a real disk. Since Linux 5.19.
#define WAIT_KILLABLE (1UL << 5)
#define POLL_MS 20

static const char *delay_file;
static int listener;

static long long now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

static long long delay_ms(void) {
    long long delay = 0;
    FILE *file = fopen(delay_file, "r");
    if (!file) return 0;
    if (fscanf(file, "%lld", &delay) != 1) delay = 0;
    fclose(file);
    return delay;
}

// The delay may change while a sync waits.
static void *continue_later(void *id) {
    long long began = now_ms(), left;
    while ((left = began + delay_ms() - now_ms()) > 0) usleep(1000 * (left < POLL_MS ? left : POLL_MS));
    struct seccomp_notif_resp response = {.id = (size_t)id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    // Fails if the program was killed meanwhile.
    ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
    return NULL;
}

static void supervise(pid_t program) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    while (getppid() == program) {
        struct seccomp_notif request = {0};
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &request)) {
            if (errno == EINTR || errno == ENOENT) continue;
            err(1, "receiving a sync");
        }
        pthread_t thread;
        if ((errno = pthread_create(&thread, NULL, continue_later, (void *)request.id))) err(1, "starting a thread");
        pthread_detach(thread);
    }
    _exit(0);
}

static int intercept_syncs(unsigned long flags) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER | flags, &filter);
}

int main(int count, char **arguments) {
    if (count < 3) errx(2, "usage: launcher DELAY_FILE PROGRAM [ARGUMENT...]");
    delay_file = arguments[1];
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    listener = intercept_syncs(WAIT_KILLABLE);
    if (listener < 0 && errno == EINVAL) listener = intercept_syncs(0);
    if (listener < 0) err(1, "installing the seccomp filter");
    pid_t program = getpid(), child = fork();
    if (child < 0) err(1, "fork");
    if (child == 0) supervise(program);
    execvp(arguments[2], arguments + 2);
    err(1, "starting %s", arguments[2]);
}
