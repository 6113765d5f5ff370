// Package nonblock reads and writes stream sockets without notifying Go's scheduler of each system call.
//
// Package net announces every call in case it blocks. In a process that was idle, that wakes the runtime's monitor
// thread, which then polls every 20 µs for a millisecond. At light load this costs more CPU time than the calls
// themselves. The sockets are non-blocking, so the announcement is not needed.
package nonblock
