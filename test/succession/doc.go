// Package succession tests when replicas, clients, followers and commands accept that a later epoch has begun. It runs
// the production code in virtual time, with real signatures and TLS.
//
// The gate runs a small instance of most checks below. A seed fixes the events, but not the goroutines' schedule. The
// test flag -logs prints all parties' logs.
//
// # Abandoned changes
//
//	make abandoned
//
// No party may follow a change that was signed but never took effect. For 4, 6 and 7 replicas, the test signs an
// ordinary change, a forced one, and a forced one without a submission key, for each valid combination of remaining
// replicas and up to two new machines. If all Byzantine replicas remain, a key rotation follows. The f Byzantine
// replicas and the new machines claim that its epoch began, and sign its roster. They are stand-ins at the client
// addresses, and order nothing.
//
// Running, returning, wiped and joining replicas hear the claim without links to their peers. So do a machine that
// waits for another change, a client, a follower, package manage and an overlay node. The correct replicas first
// contradict the claim, and are then unreachable. The verifiers get forged receipts and backups, and a genuine receipt
// with a false rollback. The test fails unless the claim reached each live party's key. In the positive controls, f+1
// replicas make the claim while k others are down, and every party except the waiting machine must accept it.
//
// # A year of operation
//
//	make year SEED=1 REPLICAS=4
//
// No party may need help during 365 key rotations, 36 changes of client keys, 12 lost disks, 8 replacements, 4
// abandoned changes, a forced reconfiguration without a rollback, and the change from protocol version 7 to 8. A
// Byzantine replica replays updates, and claims the abandoned changes. Even seeds have a small session table.
//
// Clients that share a key, followers, an operator and recovered replicas all start from the files of epoch 1, and each
// call has 30 seconds. One follower is stopped for 100 epochs at a time. Package outcomecheck checks every result and
// error. Only one replica changes its addresses, because a party needs a new file when at most f of the addresses that
// it knows are left. The pause between two rotations of a replica is shortened.
//
// # Crowds
//
//	go test ./test/succession -v -run KeepTheirConnections
//
// Up to 1,000 clients, or 10 followers, submit and read during changes, and their new connections are counted. Only a
// replica that restarts, rotates its key or moves may get one from each, and no call may take over 2 s.
// TestCrowdCrossesEpochs in test/e2e measures the delay with real processes.
//
// # The intruder
//
//	make intruder SEED=1 REPLICAS=4 ROUNDS=3
//	go test ./test/succession -run TestIntruderControls
//
// Rejuvenation must evict an intruder who takes one replica after another. The check runs the real scheduler, with a Go
// version of examples/rejuvenation/clean-replica: when you change that script, change rebuild in rounds_test.go too.
//
// After each eviction, the intruder takes the replica that is due next. It keeps every key file, can use the key device
// until the machine is rebuilt, and collects the peers' votes for a key of its own. It alters the database and every
// entry of datadir.Files, with valid checksums, so a new kind of file needs an entry in alterations
// (intruder_files_test.go). It also rotates its key to become the next leader or to use up the peers' votes, crashes or
// cuts off other replicas, makes the script fail, moves its identity, and runs a copy of the replica. Once in each
// round, it diverts all new connections to a false cluster that the stolen keys have signed. Three rounds contain every
// tactic. Between two rounds, the seed selects one event of the year.
//
// The check asserts:
//   - Every replica is rejuvenated within n regular turns, or is named in the scheduler's error and replaced.
//   - After a successful turn, the intruder has neither listed key of that replica, its votes fail, and no alteration
//     is left. Every running replica has entered the turn's epoch.
//   - Members, clients and operators are those that the operator approved, and package outcomecheck finds no violation.
//
// Each of five controls removes one defense, and must report exactly the expected violations. The defenses are a new
// data directory, identity keys in devices, a current cluster.toml, the script's wait for the status "running", and the
// scheduler's detection of a replica that is behind. No control triggers the assertions about overdue replicas and
// saved votes.
//
// The check assumes:
//   - A helper program stands in for devices, and deleting files for reimaging. The shell script is not run here, but
//     by TestExampleScriptWithTPMs in test/e2e.
//   - The intruder holds one replica at a time, and follows the ordering protocol.
//   - A partition cuts off one replica and one client. The client reconnects before the next intrusion, as the threat
//     model requires.
//   - Any error counts as a refusal of the false cluster. The parties' files are then compared with the approved
//     configuration.
//   - The pause between rotations is 1 ms, and a turn's timeout is 15 s.
//
// # Parties with old files
//
//	make rebuilt
//
// After two rounds without an intruder, clients, followers, an operator and a new scheduler start from the first files.
// Early receipts and a backup must verify against those files. Against the newest files, the receipts must verify only
// with the archived copies of epochs/, even if each replica withholds its own. Variants cover a rollback, a reset of
// ephemeral replicas, and an upgrade from 1.5.0. That upgrade is modeled as a restart under protocol version 7 without
// stored rosters; test/releases opens real directories.
//
// # Replayed operators
//
// Retired keys can report a real configuration together with operators that were removed. Only a change file from --out
// outlives its epoch, so only that could carry them into the real cluster. TestReplayReinstatesNoOperator checks three
// defenses, none of which needs a confirmation:
//   - If the operator's files predate the addition of the removed operator, a proof of other operators needs the change
//     that begun_by names, which lists the real ones.
//   - If they predate the removal, a signature without that change is valid only in the reported epoch, whose keys are
//     retired.
//   - If they are later, and rotated_from is false, changes up to a cluster.toml.epoch-N of another series prove
//     nothing.
//
// Stand-ins can also replay a whole past or abandoned epoch that is later than the files. They send the same messages
// as a correct cluster in that epoch, so no protocol can detect them. The command shows the operators, and saves them
// if confirmed. The real cluster refuses the signed change.
package succession
