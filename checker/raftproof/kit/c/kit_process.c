// The library runs in a worker process. If that ends within a request, its parent responds with the error, and forks
// the next worker. A longjmp out of a signal handler would keep a corrupt heap, held locks and leaks. This way also
// covers exit, uncaught exceptions, stack overflows and sanitizers, and costs nothing until the library fails.
#include "kit_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    MAX_LINE_BYTES = 64 << 20,
    READ_BYTES = 64 << 10,
    MAX_WORKER_GROWTH_KIB = 32 << 10,
    STDERR_TAIL_BYTES = 16 << 10,
    MAX_ERROR_BYTES = 1000,
};

typedef enum { WAITING, RESPONDING, REPLACED, FINISHED } WorkerPhase;

typedef struct {
    WorkerPhase phase;
    size_t request_start; // in `input`
    char failure[MAX_ERROR_BYTES];
} Progress;

Buffer *kit_response;
static Buffer *input;
static Progress *progress;
static int request_fd, response_fd, stderr_fd;
static int captured_fd; // a temporary file with the worker's stderr during the present request
static long first_memory_kib;

#ifdef KIT_GCOV
// A program that is built with --coverage writes its counters only in `exit`, but a worker often ends otherwise.
#ifdef __cplusplus
extern "C"
#endif
void __gcov_dump(void);

static void save_coverage(void) { __gcov_dump(); }

static void save_coverage_and_crash(int number) {
    alarm(10); // ends the worker if the crash has left a lock that writing needs
    save_coverage();
    raise(number);
}

static void save_coverage_at_crashes(void) {
    static char memory[256 << 10]; // the handler also runs after a stack overflow
    stack_t stack;
    memset(&stack, 0, sizeof stack);
    stack.ss_sp = memory;
    stack.ss_size = sizeof memory;
    sigaltstack(&stack, NULL);
    struct sigaction action;
    memset(&action, 0, sizeof action);
    action.sa_handler = save_coverage_and_crash;
    action.sa_flags = (int)(SA_ONSTACK | SA_RESETHAND | SA_NODEFER);
    const int crashes[] = {SIGABRT, SIGSEGV, SIGBUS, SIGFPE, SIGILL};
    for (size_t i = 0; i < sizeof crashes / sizeof *crashes; i++) sigaction(crashes[i], &action, NULL);
}
#else
static void save_coverage(void) {}
static void save_coverage_at_crashes(void) {}
#endif

static void die(const char *action) {
    fprintf(stderr, "kit: cannot %s: %s\n", action, strerror(errno));
    _exit(2);
}

void *kit_shared_memory(size_t size) {
    void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (memory == MAP_FAILED) die("map memory");
    return memory;
}

Buffer *kit_new_buffer(size_t capacity) {
    Buffer *buffer = (Buffer *)kit_shared_memory(sizeof *buffer);
    buffer->at = (char *)kit_shared_memory(capacity);
    buffer->capacity = capacity;
    return buffer;
}

char *kit_extend(Buffer *buffer, size_t size) {
    if (size > buffer->capacity - buffer->size) kit_fail("kit: a buffer of %zu MiB is full", buffer->capacity >> 20);
    buffer->size += size;
    return buffer->at + buffer->size - size;
}

void kit_put_bytes(Buffer *buffer, const void *bytes, size_t size) {
    if (size) memcpy(kit_extend(buffer, size), bytes, size);
}

void kit_fail(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(progress->failure, sizeof progress->failure, format, arguments);
    va_end(arguments);
    save_coverage();
    _exit(1);
}

static long memory_kib(void) {
    struct rusage usage;
    getrusage(RUSAGE_SELF, &usage);
#ifdef __APPLE__
    return usage.ru_maxrss / 1024;
#else
    return usage.ru_maxrss;
#endif
}

void kit_replace_worker_if_large(void) {
    if (memory_kib() - first_memory_kib < MAX_WORKER_GROWTH_KIB) return;
    progress->phase = REPLACED;
    save_coverage();
    _exit(0);
}

static bool write_all(int fd, const char *bytes, size_t size) {
    while (size) {
        ssize_t written = write(fd, bytes, size);
        if (written < 0 && errno == EINTR) continue;
        if (written < 0) return false;
        bytes += written;
        size -= (size_t)written;
    }
    return true;
}

// Return the next request, or NULL at the end of stdin. A null byte replaces its newline.
static const char *read_request(void) {
    for (;;) {
        char *start = input->at + progress->request_start;
        size_t size = input->size - progress->request_start;
        char *end = (char *)memchr(start, '\n', size);
        if (end) {
            *end = '\0';
            return start;
        }
        memmove(input->at, start, size);
        input->size = size;
        progress->request_start = 0;
        ssize_t count = read(request_fd, kit_extend(input, READ_BYTES), READ_BYTES);
        input->size = size + (count > 0 ? (size_t)count : 0);
        if (count == 0 || (count < 0 && errno != EINTR)) return NULL;
    }
}

static void forward_stderr(void) {
    if (lseek(captured_fd, 0, SEEK_CUR) == 0) return;
    char chunk[4096];
    ssize_t count;
    for (off_t offset = 0; (count = pread(captured_fd, chunk, sizeof chunk, offset)) > 0; offset += count)
        write_all(stderr_fd, chunk, (size_t)count);
    if (ftruncate(captured_fd, 0) || lseek(captured_fd, 0, SEEK_SET)) die("truncate a temporary file");
}

static void finish_request(void) {
    kit_put("\n");
    progress->phase = WAITING;
    progress->request_start += strlen(input->at + progress->request_start) + 1;
    forward_stderr();
    if (!write_all(response_fd, kit_response->at, kit_response->size)) die("write a response");
}

static void work(void (*respond)(const char *request)) {
    struct rlimit no_core_files = {0, 0}; // the judge may make the library fail thousands of times
    setrlimit(RLIMIT_CORE, &no_core_files);
    dup2(captured_fd, STDERR_FILENO);
    save_coverage_at_crashes();
    first_memory_kib = memory_kib();
    for (const char *request; (request = read_request());) {
        progress->phase = RESPONDING;
        kit_response->size = 0;
        respond(request);
        finish_request();
    }
    progress->phase = FINISHED;
    exit(0); // not _exit: coverage tools and leak checkers report now
}

// Return the line of the worker's stderr that explains an abort or an exit; "" if there is none.
static const char *last_words(void) {
    static char tail[STDERR_TAIL_BYTES + 1];
    off_t end = lseek(captured_fd, 0, SEEK_CUR);
    ssize_t size = pread(captured_fd, tail, STDERR_TAIL_BYTES, end > STDERR_TAIL_BYTES ? end - STDERR_TAIL_BYTES : 0);
    while (size > 0 && tail[size - 1] == '\n') size--;
    tail[size > 0 ? size : 0] = '\0';
    char *sanitizer = strstr(tail, "SUMMARY: ");
    if (sanitizer) {
        sanitizer[strcspn(sanitizer, "\n")] = '\0';
        return sanitizer;
    }
    char *exception = strstr(tail, "terminate called"); // its text is on a second line
    if (exception) {
        for (char *newline; (newline = strchr(exception, '\n'));) *newline = ' ';
        return exception;
    }
    const char *newline = strrchr(tail, '\n');
    return newline ? newline + 1 : tail;
}

static const char *signal_name(int number) {
    switch (number) {
    case SIGABRT: return "SIGABRT";
    case SIGSEGV: return "SIGSEGV (invalid memory access)";
    case SIGBUS: return "SIGBUS (invalid memory access)";
    case SIGFPE: return "SIGFPE (arithmetic error)";
    case SIGILL: return "SIGILL (illegal instruction)";
    default: return strsignal(number);
    }
}

static void describe_end(int status, char *text, size_t size) {
    bool may_have_explained = WIFEXITED(status) || WTERMSIG(status) == SIGABRT;
    const char *words = may_have_explained ? last_words() : "";
    const char *colon = *words ? ": " : "";
    if (WIFEXITED(status)) {
        snprintf(text, size, "exit code %d%s%.900s", WEXITSTATUS(status), colon, words);
    } else {
        snprintf(text, size, "%s%s%.900s", signal_name(WTERMSIG(status)), colon, words);
    }
}

static void respond_with_failure(int status) {
    if (!*progress->failure) describe_end(status, progress->failure, sizeof progress->failure);
    kit_response->size = 0;
    kit_put_string("{\"error\":", progress->failure, strlen(progress->failure));
    kit_put("}");
    *progress->failure = '\0';
    finish_request();
}

// Keep the protocol away from the library: its stdout goes to stderr, and its stdin is empty.
static void redirect_streams(void) {
    FILE *captured = tmpfile();
    int nothing = open("/dev/null", O_RDONLY);
    if (!captured || nothing < 0) die("open a temporary file");
    captured_fd = fileno(captured);
    request_fd = dup(STDIN_FILENO);
    response_fd = dup(STDOUT_FILENO);
    stderr_fd = dup(STDERR_FILENO);
    dup2(nothing, STDIN_FILENO);
    dup2(STDERR_FILENO, STDOUT_FILENO);
    close(nothing);
    fflush(stdout);
    setvbuf(stdout, NULL, _IOLBF, 0);
}

int kit_supervise(void (*respond)(const char *request)) {
    progress = (Progress *)kit_shared_memory(sizeof *progress);
    input = kit_new_buffer(MAX_LINE_BYTES);
    kit_response = kit_new_buffer(MAX_LINE_BYTES);
    redirect_streams();
    for (;;) {
        progress->phase = WAITING;
        pid_t worker = fork();
        if (worker < 0) die("fork");
        if (worker == 0) work(respond);
        int status;
        while (waitpid(worker, &status, 0) < 0)
            if (errno != EINTR) die("wait for the worker");
        if (progress->phase == RESPONDING) {
            respond_with_failure(status);
        } else if (progress->phase == REPLACED) {
            char *request = input->at + progress->request_start;
            request[strlen(request)] = '\n'; // the next worker reads it again
        } else {
            forward_stderr();
            if (*progress->failure) fprintf(stderr, "%s\n", progress->failure);
            return progress->phase == FINISHED ? 0 : 2;
        }
    }
}
