package main

// Pebble takes its blocks from malloc. By default, glibc keeps freed blocks of up to 32 MiB for
// each thread. With a fixed threshold, it returns those above 1 MiB to the system.

/*
#include <malloc.h>

__attribute__((constructor)) static void return_large_blocks(void) {
#ifdef M_MMAP_THRESHOLD
	mallopt(M_MMAP_THRESHOLD, 1 << 20);
#endif
}
*/
import "C"
