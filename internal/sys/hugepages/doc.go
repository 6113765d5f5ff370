// Package hugepages lets the heap of a process use pages of 2 MiB.
//
// A replica under load touches thousands of new pages a second until its history and queues are full. The first touch
// of one costs several microseconds, in all a quarter of the replica's processor time. Linux as most people install it
// gives larger pages only to programs that ask for them, and the Go runtime does not ask.
package hugepages
