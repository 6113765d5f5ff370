// Package sys is the group of packages that deal with the operating system and know nothing of the protocol (layer 0).
//
// Files and directories: fsutil (atomic, synced writes), dirlock (the lock and start marker of a data directory),
// lastrun, and textfile (text that users have edited). Sockets: address, unixsock, ports and stall (timeouts).
// Protection of open ports: preauth (unauthenticated connections) and quota (rate limits). The process: build, health,
// hugepages, logqueue, memlimit, throttle (rate-limited log lines), shell and subprocess. Package choice decides which of
// several servers to ask, keybind ties an update's retries to one key, and chans has small channel operations.
//
// The packages are mostly independent of each other. Start at dirlock, because safety depends on it: it keeps a replica
// from starting twice with the same state.
package sys
