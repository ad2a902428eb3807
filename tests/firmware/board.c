/* The boards in C whose sizes are published. clusters.py builds them, and runs them in clusters.
 *
 * MEMBER or WITNESS selects the node, and FLASH, COMMAND and KEYS add to it. Without any, this is
 * the bare board, which the figures subtract. A frame on the serial line is an address, two bytes of
 * length, and a datagram. Address 0 is the test, which gives orders and gets reports. */
#include <coracle.h>

enum { FLASH_BYTES = 32 << 10 };

static struct {
    uint32_t sum, is_leader, restores, restores_at_start, done, start_stack, loop_stack;
} report;

/* ---- The board: an LM3S6965 ---- */

#define REGISTER(address) (*(volatile uint32_t *)(address))
#define LINE_DATA REGISTER(0x4000c000u)
#define LINE_FLAGS REGISTER(0x4000c018u)
#define LINE_CONTROL REGISTER(0x4000c02cu)
#define LINE_INTERRUPTS REGISTER(0x4000c038u)
#define INTERRUPTS_ENABLE REGISTER(0xe000e100u)
#define INTERRUPTS_CLEAR REGISTER(0xe000e280u)
#define EXCEPTIONS REGISTER(0xe000ed04u)
#define SYSTICK_CONTROL REGISTER(0xe000e010u)
#define SYSTICK_RELOAD REGISTER(0xe000e014u)
#define RESET_CONTROL REGISTER(0xe000ed0cu)

/* The upper half of the RAM stands in for flash. It survives a reset. */
#define CHIP ((volatile unsigned char *)0x20008000u)
#define STACK_TOP ((uint32_t *)0x20008000u)
#define PAINT 0xa5a5a5a5u

extern uint32_t data_start[], data_end[], data_stored[], bss_start[], bss_end[];

/* Interrupts stay masked, and only end a sleep. */
static void board_start(void) {
    __asm__ volatile("cpsid i");
    LINE_CONTROL = 0x70, LINE_INTERRUPTS = 0x10, INTERRUPTS_ENABLE = 1u << 5;
    SYSTICK_RELOAD = 5 * 12000 - 1, SYSTICK_CONTROL = 7;
}

/* Sleeps until there is input, or the clock ticks. */
static int has_input(void) {
    INTERRUPTS_CLEAR = 1u << 5, EXCEPTIONS = 1u << 25;
    if (LINE_FLAGS & 0x10) __asm__ volatile("wfi");
    return !(LINE_FLAGS & 0x10);
}

static unsigned char take(void) {
    while (LINE_FLAGS & 0x10) has_input();
    return (unsigned char)LINE_DATA;
}

static void put(size_t byte) {
    while (LINE_FLAGS & 0x20) {
    }
    LINE_DATA = byte & 0xff;
}

static size_t line_receive(unsigned char *from, unsigned char *into, size_t room) {
    size_t length;
    *from = take();
    length = take();
    length |= (size_t)take() << 8;
    for (size_t at = 0; at < length; at++) {
        unsigned char byte = take();
        if (at < room) into[at] = byte;
    }
    return length <= room ? length : 0;
}

static void line_send(uint32_t to, const void *datagram, size_t length) {
    put(to), put(length), put(length >> 8);
    for (size_t at = 0; at < length; at++) put(((const unsigned char *)datagram)[at]);
}

static uint64_t clock_now(void) {
    static uint64_t now;
    if (SYSTICK_CONTROL & (1u << 16)) now += 5;
    return now;
}

/* Ends the emulator with this status. */
static void stop(uint32_t status) {
    const uint32_t reason[] = {0x20026, status};
    register uint32_t r0 __asm__("r0") = 0x20;
    register const void *r1 __asm__("r1") = reason;
    for (;;) __asm__ volatile("bkpt 0xab" : "+r"(r0) : "r"(r1) : "memory");
}

static void paint_stack(void) {
    volatile uint32_t *pointer;
    __asm__ volatile("mov %0, sp" : "=r"(pointer));
    for (volatile uint32_t *word = bss_end; word < pointer; word++) *word = PAINT;
}

static uint32_t stack_used(void) {
    const volatile uint32_t *word = bss_end;
    while (*word == PAINT) word++;
    return (uint32_t)(STACK_TOP - word) * 4;
}

/* ---- The node ---- */

static uint64_t seed;

#ifdef KEYS
static unsigned char buffer[CORACLE_SEALED_BYTES];
#else
static unsigned char buffer[CORACLE_DATAGRAM_BYTES];
#endif

#if defined MEMBER || defined WITNESS

static int checked(int status) {
    if (status < 0) stop((uint32_t)-status);
    return status;
}

/* Unsuitable for a product with keys. */
static uint64_t random_number(void *context) {
    (void)context;
    seed = seed * UINT64_C(6364136223846793005) + 1;
    return seed ^ (seed >> 31);
}

#ifdef FLASH
static int read_flash(void *context, uint32_t from, void *into, size_t length) {
    (void)context;
    while (length--) ((unsigned char *)into)[length] = CHIP[from + length];
    return 0;
}

static int write_flash(void *context, uint32_t at, const void *bytes, size_t length) {
    (void)context;
    while (length--) CHIP[at + length] &= ((const unsigned char *)bytes)[length];
    return 0;
}

static int erase_flash(void *context, uint32_t from, uint32_t length) {
    (void)context;
    while (length--) CHIP[from + length] = 0xff;
    return 0;
}
#endif

#ifdef WITNESS
static coracle_witness node;
#define CALL(name) coracle_witness_##name
#else
static coracle_node node;
#define CALL(name) coracle_##name

static size_t apply(void *context, const void *command, size_t length, void *response, size_t room) {
    (void)context, (void)response, (void)room;
    if (length == 1) report.sum += *(const unsigned char *)command;
    return 0;
}

static int snapshot(void *context, coracle_sink *sink) {
    (void)context;
    return coracle_write(sink, &report.sum, sizeof report.sum);
}

static int restore(void *context, coracle_source *source) {
    (void)context;
    report.restores++;
    return coracle_take(source, &report.sum, sizeof report.sum);
}
#endif

/* It lends the start no buffer, so that the stack is at its deepest. */
__attribute__((noinline)) static void start(uint32_t id) {
    const uint32_t others[] = {id % 3 + 1, (id + 1) % 3 + 1};
    coracle_options options;
#ifdef FLASH
    coracle_flash flash;
    coracle_flash_default(&flash);
    flash.read = read_flash, flash.write = write_flash, flash.erase = erase_flash;
#endif
    coracle_options_default(&options);
    options.id = id, options.others = others, options.others_count = 2;
    options.random = random_number;
#ifdef WITNESS
    checked(coracle_witness_start(&node, sizeof node, &options, &flash, 4));
#else
    options.apply = apply, options.snapshot = snapshot, options.restore = restore;
#ifdef FLASH
    checked(coracle_start_with_ring(&node, sizeof node, &options, &flash, FLASH_BYTES));
#else
    static unsigned char snapshots[2 * 512];
    options.snapshots = snapshots, options.snapshots_size = sizeof snapshots;
    checked(coracle_start(&node, sizeof node, &options));
#endif
#endif
#ifdef COMMAND
    static coracle_caller caller;
    checked(coracle_caller_start(&caller, sizeof caller, &node, 50));
#endif
#ifdef KEYS
    static coracle_envelope envelope;
    coracle_key key;
    /* The test has sent it after the id and the seed. */
    checked(coracle_key_parse(&key, (const char *)buffer + 3));
    checked(CALL(seal)(&envelope, sizeof envelope, &node, &key, 1));
#endif
}

/* The test repeats its order, so a refusal does no harm. */
static void add_one(void) {
#ifdef COMMAND
    coracle_command(&node, "\1", 1);
#elif defined MEMBER
    coracle_propose(&node, "\1", 1, NULL, NULL);
#endif
}

static void receive(unsigned char from, size_t length) {
    CALL(receive)(&node, &from, 1, buffer, length);
}

static void turn(void) {
    coracle_event event;
    coracle_status status;
    checked(CALL(tell_time)(&node, clock_now()));
    while (checked(CALL(poll)(&node, buffer, sizeof buffer, &event))) {
        if (event.kind == CORACLE_SEND_TO_PEER) {
            line_send(event.peer, event.data, event.length);
        } else if (event.kind == CORACLE_SEND_TO_ADDRESS) {
            line_send(*(const unsigned char *)event.address, event.data, event.length);
        } else if (event.kind == CORACLE_DONE) {
            report.done++;
        } else if (event.kind == CORACLE_CHANGED) {
            checked(CALL(status_of)(&node, &status));
            report.is_leader = status.role == CORACLE_LEADER;
        }
    }
}

#else

static void start(uint32_t id) {
    report.sum = id + (uint32_t)seed;
}

static void add_one(void) {
}

static void receive(unsigned char from, size_t length) {
    line_send(from, buffer, length);
}

static void turn(void) {
    report.sum = (uint32_t)clock_now();
}

#endif

/* ---- The test's orders ---- */

static void obey(unsigned char order) {
    if (order == 'a') {
        add_one();
    } else if (order == 's') {
        report.loop_stack = stack_used();
        line_send(0, &report, sizeof report);
    } else if (order == 'r') {
        for (RESET_CONTROL = 0x05fa0004u;;) {
        }
    }
}

/* Asks for the id, the seed, whether the flash is new, and the key. */
static void boot(void) {
    unsigned char from;
    line_send(0, NULL, 0);
    line_receive(&from, buffer, sizeof buffer);
    seed = buffer[1];
    for (uint32_t at = 0; buffer[2] && at < FLASH_BYTES; at++) CHIP[at] = 0xff;
    paint_stack();
    start(buffer[0]);
    report.start_stack = stack_used();
    report.restores_at_start = report.restores;
    paint_stack();
}

void reset(void);
void reset(void) {
    const uint32_t *stored = data_stored;
    for (uint32_t *to = data_start; to < data_end; to++) *to = *stored++;
    for (uint32_t *to = bss_start; to < bss_end; to++) *to = 0;
    board_start();
    boot();
    for (;;) {
        turn();
        if (has_input()) {
            unsigned char from;
            size_t length = line_receive(&from, buffer, sizeof buffer);
            if (from == 0) obey(buffer[0]);
            if (from != 0) receive(from, length);
        }
    }
}

static void fault(void) {
    stop(255);
}

__attribute__((section(".vectors"), used)) static void (*const vectors[])(void) = {
    reset, fault, fault, fault, fault, fault,
};
