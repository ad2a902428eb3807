/* A member on a Cortex-M3, without an operating system or a C library. The main loop is complete:
 * a real board only needs line_receive() and line_send() for its serial line or network card.
 *
 * The emulated board has no line, so this is a single-member cluster. It lights a lamp, reads the
 * state back, and exits.
 *
 * Define CORACLE_KEY as the line that `coracle key new` prints, in quotes. */
#if !defined CORACLE_KEY && !CORACLE_PLAIN
#error "without a key, this member would obey anybody: define CORACLE_KEY, or on a trusted line CORACLE_PLAIN"
#endif

#include "coracle.h"

enum { DATAGRAM = 512 }; /* the line's largest datagram */

static coracle_node node;
static unsigned char buffer[DATAGRAM];
static uint32_t lamps; /* the replicated state: which lamps are lit */

static const uint32_t others[] = {0}; /* a cluster of three would have {2, 3} */
static const size_t others_count = 0; /* and 2 */

/* ---- The board ---- */

#define SYSTICK_CONTROL (*(volatile uint32_t *)0xe000e010u)
#define SYSTICK_RELOAD (*(volatile uint32_t *)0xe000e014u)
#define SYSTICK_VALUE (*(volatile uint32_t *)0xe000e018u)

/* Starts a millisecond timer from the 12 MHz clock. */
static void clock_start(void) {
    SYSTICK_RELOAD = 12000 - 1;
    SYSTICK_VALUE = 0;
    SYSTICK_CONTROL = 5;
}

/* Milliseconds since boot. Call it every millisecond, or count in the timer's interrupt instead. */
static uint64_t clock_now(void) {
    static uint64_t now;
    if (SYSTICK_CONTROL & (1u << 16)) now++;
    return now;
}

/* Returns the length of a received datagram, or zero. The sender's id serves as its address. */
static size_t line_receive(unsigned char *from, unsigned char *into, size_t room) {
    (void)from, (void)into, (void)room;
    return 0;
}

static void line_send(uint32_t to, const void *datagram, size_t length) {
    (void)to, (void)datagram, (void)length;
}

#ifdef CORACLE_KEY
/* Supply the board's hardware generator: numbers that repeat would break the encryption. */
uint64_t random_number(void *context);
#else
/* Use a hardware generator in production: the numbers must differ between boards and boots. */
static uint64_t random_number(void *context) {
    static uint64_t state = 1;
    (void)context;
    state = state * UINT64_C(6364136223846793005) + SYSTICK_VALUE;
    return state ^ (state >> 31);
}
#endif

/* A semihosting call to the emulator. Production firmware has none. */
static void debugger(uint32_t operation, const void *argument) {
    register uint32_t r0 __asm__("r0") = operation;
    register const void *r1 __asm__("r1") = argument;
    __asm__ volatile("bkpt 0xab" : "+r"(r0) : "r"(r1) : "memory");
}

static void print(const char *text) {
    debugger(0x04, text);
}

/* Production firmware would reset instead. */
static void finish(uint32_t status) {
    const uint32_t reason[] = {0x20026, status};
    debugger(0x20, reason);
    for (;;) {
    }
}

/* ---- The state machine ---- */

/* A command names a lamp and its new state. */
static size_t apply(void *context, const void *command, size_t length, void *response, size_t room) {
    const unsigned char *bytes = (const unsigned char *)command;
    (void)context, (void)response, (void)room;
    if (length == 2 && bytes[0] < 32) {
        uint32_t mask = UINT32_C(1) << bytes[0];
        lamps = bytes[1] ? lamps | mask : lamps & ~mask;
    }
    return 0;
}

static int snapshot(void *context, coracle_sink *sink) {
    (void)context;
    return coracle_write(sink, &lamps, sizeof lamps);
}

static int restore(void *context, coracle_source *source) {
    (void)context;
    lamps = 0;
    return coracle_take(source, &lamps, sizeof lamps);
}

/* ---- The member ---- */

static int seal(void) {
#ifdef CORACLE_KEY
    static coracle_envelope envelope;
    coracle_key key;
    return coracle_key_parse(&key, CORACLE_KEY) || coracle_seal(&envelope, sizeof envelope, &node, &key, 1);
#else
    return 0;
#endif
}

static int start(void) {
    static unsigned char snapshots[2 * 512];
    coracle_options options;
    coracle_options_default(&options);
    options.id = 1;
    options.others = others;
    options.others_count = others_count;
    options.datagram = DATAGRAM - (CORACLE_SEALED_BYTES - CORACLE_DATAGRAM_BYTES);
    options.random = random_number;
    options.apply = apply;
    options.snapshot = snapshot;
    options.restore = restore;
    options.snapshots = snapshots;
    options.snapshots_size = sizeof snapshots;
    return coracle_start(&node, sizeof node, &options);
}

int main(void) {
    static const unsigned char light_lamp_3[] = {3, 1};
    int is_proposed = 0;
    clock_start();
    if (start() || seal()) finish(1);
    for (;;) {
        size_t length;
        unsigned char from = 0;
        coracle_event event;
        int status;
        coracle_tell_time(&node, clock_now());
        while ((length = line_receive(&from, buffer, sizeof buffer)) > 0) {
            coracle_receive(&node, &from, 1, buffer, length);
        }
        if (!is_proposed) {
            is_proposed = !coracle_propose(&node, light_lamp_3, sizeof light_lamp_3, NULL, NULL);
        }
        while ((status = coracle_poll(&node, buffer, sizeof buffer, &event)) > 0) {
            switch (event.kind) {
            case CORACLE_SEND_TO_PEER:
                line_send(event.peer, event.data, event.length);
                break;
            case CORACLE_SEND_TO_ADDRESS: /* a handshake */
                line_send(*(const unsigned char *)event.address, event.data, event.length);
                break;
            case CORACLE_APPLIED:
                if (coracle_read(&node, NULL)) finish(2);
                break;
            case CORACLE_READS_READY:
                print(lamps == 8 ? "lamp 3 is lit\n" : "lamp 3 is dark\n");
                finish(lamps != 8);
                break;
            default:
                break;
            }
        }
        if (status < 0) {
            print(coracle_error_text(status));
            finish(3);
        }
    }
}

/* ---- Startup code ---- */

/* From link.ld. */
extern uint32_t data_start[], data_end[], data_stored[], bss_start[], bss_end[];

void reset(void);
void reset(void) {
    const uint32_t *from = data_stored;
    for (uint32_t *to = data_start; to < data_end; to++) *to = *from++;
    for (uint32_t *to = bss_start; to < bss_end; to++) *to = 0;
    main();
}

static void fault(void) {
    finish(4);
}

/* These follow the initial stack pointer, which link.ld writes. */
__attribute__((section(".vectors"), used)) static void (*const vectors[])(void) = {
    reset, fault, fault, fault, fault, fault,
};
