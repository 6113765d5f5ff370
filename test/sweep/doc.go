// Package sweep runs whole clusters in virtual time, and disturbs them in three ways: the fault sweep injects a fault
// at each file operation in turn, the recovery matrix interrupts each phase of an application's recovery, and the swarm
// runs random, overlapping actions of an operator.
//
// A cluster has four replicas from prime.Open, a client, a follower, and an operator who uses package manage.
// Signatures and TLS are real; the disks and the network are those of packages memfs and memnet. Each scenario runs in
// a worker process (worker.go), so a panic or a deadlock ends only that scenario.
//
// A failure prints its cause, its log and a command that repeats it. The log file also has the stacks of all
// goroutines. A scenario's name or seed does not fix the goroutines' schedule, so the command tries up to 20 times.
//
// # The fault sweep
//
//	make sweep                                        # 10,000 scenarios; no supported cell may be empty
//	make sweep SWEEP='-scenarios=1000 -stop'          # stop at the first failure
//	make sweep SWEEP='-operation=rotate,restart -fault=eio,power'
//	make sweep SWEEP='-file=checkpoints -site=snapshot'
//	make outcomes SEED=1                              # the operation "callers", with 4, 6 and 7 replicas
//
// The other filters are -application, -variant, -scope and -machine. The flag -seed selects other scenarios, and
// -summary=FILE writes the counts as JSON.
//
// [Run] first runs an operation without a fault, which lists its file operations (fault.go). The planner (plan.go) then
// picks the points that add the most coverage. A run that misses its file operation is not counted. A scenario
// combines:
//   - an operation under load (operations.go), such as a restart, a key rotation, a forced reconfiguration, a repair, a
//     state transfer or a restore;
//   - a fault: kill, power (unsynced data and names are lost), eio (one call fails), enospc (for half a second), hang
//     (for 13 seconds) or damage (one flipped bit). After a third of the first four, a power loss interrupts the
//     recovery;
//   - a scope: one replica or follower, one while another replica is down, or all replicas;
//   - an [Application]: plain, snapshots, own-transfer or database. Its writes get faults too;
//   - a variant. Secure has the settings of prime init, and so have logdisk (a separate disk for the log) and names
//     (special characters in directory names). About a fifth of the faults go to tls (no datagrams) and unsigned
//     (auth = "replica"), in which replicas and any client may submit.
//
// In the operation "callers", three clients share a key, and their clocks are wrong, frozen or set back. They repeat
// payloads, abandon calls and resume them. A reconfiguration makes refused updates valid, and a Byzantine replica then
// introduces every update that it has seen. Its variant tls starts under protocol version 7, where clients
// with one key must not submit equal payloads concurrently.
//
// The operation "sizes" checks the largest payloads and results, but does not measure memory. It runs only if it is
// named, with -fault=none. TestConformance runs the operations without faults, with applications that use every freedom
// of the contract in package app, embedded and behind the socket. The complete sweep also runs TestRepair -every-write
// in cmd/prime-etcd/test/pauses, where the store's cache files get no faults.
//
// # Checks
//
// Every scenario checks that:
//   - All applications execute the same updates at the same positions, each once. The client learns every outcome, and
//     package outcomecheck confirms it. A forced reconfiguration discards only the ordinals that its plan names.
//   - No replica signs two conflicting messages, or appends to its log after a failed sync.
//   - After the fault, and again after a later power loss, every replica becomes ready, the follower catches up, and
//     checkpoints and log truncation resume. The only help is the restart of a process that has exited.
//   - Only a process whose disk has failed exits. Only damage causes an additional loss of state or key rotation, and a
//     restart does not clear an intact database. A follower may clear one only if two replicas lack the records that it
//     needs.
//   - A restart detects a wrong checksum. If only an operator can restore the file, the error names it and a remedy.
//     Every replica serves its newest stored reconfiguration.
//   - A replica with a hung call reports its status, is not ready, and can be closed.
//   - A shutdown leaves no open file or goroutine, and a data directory ends without an old log or undocumented file.
//
// # The recovery matrix
//
//	make recovery
//	make recovery ONLY='installing.*,.*force'         # regular expressions for PHASE.EVENT
//	go test -C test/sweep -run 'Matrix|Swarm' -short -application=database-socket
//
// A gate delays calls of one replica's application, or drops messages to that replica, and so holds it in a phase of
// recovery (phases.go). An event then happens (matrix.go): a change, a forced change or a rollback, a restart or a
// power loss, a broken connection, a partition, a dead peer, or an application that returns with an older, newer, empty
// or foreign state. The gate opens, and the cluster must recover. A foreign state must be refused with a remedy, and
// left unchanged. Only an application without snapshots may be refused for its own state.
//
// The applications are those of the sweep, embedded and behind the socket, and a transferrer that stores nothing. Some
// cells cannot exist; -run Matrix -short -v lists them with the reasons. A cell has the variant secure, and takes about
// 0.5 s of CPU time.
//
// # The swarm
//
//	make swarm SEED=1 RUNS=1000
//
// A seed selects an application, a variant, and eight actions from the table in actions.go. The next action usually
// starts before the cluster has recovered, and half of the actions meet a power loss. Each change must begin exactly
// one epoch. Each loss of state may add one more, in which only that replica's key changes. A forced change must keep
// every update that the chosen survivor has executed. The operator helps a replica only as the manual says. Five
// seeds in seven have the settings of prime init. A seed takes about 2 s of CPU time.
//
// An obstacle from the table in obstacles.go, such as a failing snapshot or a full disk, can begin around the vote on a
// change or a key rotation:
//   - Before the vote, the change is refused, and the error names each replica and the cause. It offers --absent
//     exactly if a quorum remains. The same signed change then succeeds with that option, or after the remedy.
//   - After the vote, the other replicas order in the next epoch if they are a quorum. Otherwise the epoch ends anyway,
//     or a warning or error names the cause. The change completes after the remedy.
//   - During the vote, either outcome is valid, and a refusal must name one of the replicas.
//
// The matrix and the swarm inject no faults at file operations, and judge by the public API, the status and the calls
// that applications receive. Besides the checks above, a new checkpoint must become stable in the end. No replica may
// report "ok" for two seconds while its application lacks an update that is six seconds old, or during a phase of the
// matrix, unless records merely wait for the application.
//
// # Limits
//
// Computation takes no time, and only "callers" has a Byzantine replica, which disk faults spare. The simulator covers
// overload, the replicas' clocks and attacks on ordering. Ephemeral replicas, the overlay network and prime-etcd do not
// run here. A follower without snapshots runs only in "first-start", because it needs every record.
//
// Log segments have 32 KiB. The operations load, restart, transfer and migrate take a checkpoint every eight ordinals,
// and keep only 16 for peers. A plain application cannot recover from a longer gap, so its load pauses for a lagging
// replica, and the scope "down" keeps the default history. Under protocol version 6 its log is truncated only at
// several MiB, so its "migrate" uses the newest version, except in the variant tls.
//
// Virtual time stops while a goroutine waits for a sync.Mutex. The sweep therefore reports a deadlock if a contended
// mutex is held across a file operation. Use a channel to serialize I/O.
package sweep
