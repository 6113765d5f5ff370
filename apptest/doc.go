// Package apptest checks that an application is safe to replicate. It needs no cluster.
//
// [Check] builds a stream of records from your updates and queries, and delivers it to new instances of the application
// many times. Each experiment changes one thing that differs between real replicas, such as the clock, the batch
// boundaries or a restore from a snapshot. Results, query answers and snapshots must stay the same. If they do not, the
// report has the first record that differs, the likely [Cause], a shrunk input and the command that repeats the check.
//
// Most instances run in a [testing/synctest] bubble, in which the checker controls the clock. See [Options.RealClock]
// and docs/develop/testing.md.
//
// The instances' directories are in $TMPDIR or, if that is not set, in /dev/shm if it has 1 GiB free.
//
// # Experiments
//
// The stream has several clients, no-ops, epochs and the versions of an app.Versioned, and ends with ticks after an
// hour, 40 days and 11 years. Each experiment must reproduce the values of a reference run when the checker:
//   - repeats the run, or waits for the application's goroutines;
//   - moves the clock, lets time pass between batches, or changes the local time zone;
//   - uses another ID and directory, or runs a second instance;
//   - overwrites batches and payloads after each call, or delivers smaller and larger batches;
//   - omits queries, or delivers them as updates;
//   - begins each version with a no-op, queries and an invalid update;
//   - queries the views of an app.Viewer after later batches;
//   - omits or discards snapshots, writes them after later batches, or fails their writers and readers;
//   - restores, also with short reads, into an instance that is new, behind or ahead, or has failed to read;
//   - reopens a database or an app.Resumer, with and without Close, and passes other positions.
//
// Every run also detects a panic, an error, a call that does not return, a wrong number of results, and an app.Page
// whose bytes have changed. Some experiments are repeated with empty, truncated, damaged and maximal payloads, and with
// a stream that is ten times as long. If identical runs differ, the checker infers the cause from up to 256 samples.
// That cause can be wrong, but the difference is real.
//
// # Limits
//
//   - Snapshots are held in memory, and those over 64 MiB are not checked.
//   - The clock, which starts in 2030, cannot advance while a goroutine of the application waits for I/O. Those
//     experiments are then omitted. The instance that showed this is not closed, nor is one that hangs.
//   - All instances share one process. Dependence on the host name, the environment, the CPU or a package variable that
//     is set once goes unnoticed, as does a result that is wrong in all runs alike.
//   - Query is compared with Deliver only while Record.Time does not advance.
//   - Views are queried between batches, so only a cluster with the race detector finds their data races.
//   - A Restore that reads all bytes of a snapshot passes, even if it does not see io.EOF.
//   - Gap and TransferPoint are not called, and a database is not interrupted inside Apply.
package apptest
