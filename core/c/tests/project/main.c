/* Sets up a node, and checks that invalid options are refused. */
#include <stdlib.h>
#include <string.h>

#include "coracle.h"

size_t size_in_cpp(void);

static uint64_t random_number(void *context) {
    return ++*(uint64_t *)context;
}

static size_t apply(void *context, const void *command, size_t length, void *response, size_t room) {
    (void)context, (void)command, (void)length, (void)response, (void)room;
    return 0;
}

int main(void) {
    uint64_t seed = 0;
    coracle_options options;
    coracle_node *node = (coracle_node *)malloc(coracle_node_size());
    if (!node || size_in_cpp() != sizeof *node || sizeof *node != coracle_node_size()) return 1;
    coracle_options_default(&options);
    options.random = random_number;
    options.random_context = &seed;
    options.apply = apply;
    if (coracle_start(node, sizeof *node, &options)) return 2;
    options.build++;
    if (coracle_start(node, sizeof *node, &options) != CORACLE_ERROR_OTHER_HEADER) return 3;
    if (!strstr(coracle_error_text(CORACLE_ERROR_OTHER_HEADER), "header")) return 4;
    free(node);
    return 0;
}
