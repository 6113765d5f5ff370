// Package sqlite replicates an SQLite database with Prime. You write [Rules]: the migrations, one function for updates
// and one for queries. [Open] returns an [app.Database] that takes care of transactions, snapshots and upgrades.
//
// The package is a module of its own, and needs no C compiler. With a clone of Prime in ../prime, add it like this:
//
//	go mod edit -require github.com/primebft/prime/sqlite@v0.0.0
//	go mod edit -replace github.com/primebft/prime=../prime
//	go mod edit -replace github.com/primebft/prime/sqlite=../prime/sqlite
//	go mod tidy
//
// See docs/develop/application-state.md for a whole service, and docs/spec/sqlite.md for the stored formats. A test
// that builds its own records must set Record.Rules to 9, or it gets the behavior of earlier protocol versions.
//
// # Failures
//
// Each call of a function of Rules is atomic. If it returns an error or panics, its changes are undone, the cause is
// logged, and the client gets Rules.Rejected. A panic is also a health warning. [Reject] undoes the changes and returns
// a result of your choice. Foreign keys are enforced, deferred ones at the end of the call.
//
// A local fault, such as a full disk, an I/O error, a corrupt file, a lock or a lack of memory, stops the replica, even
// if your function ignores the error. It never becomes a result.
//
// # Queries
//
// Under rules = 9, Rules.Query runs on a read transaction of its own, beside updates and other queries, so a report
// delays no update. Reads are linearizable. A slow query on changing data runs twice, the second time as of an ordinal
// that all replicas share. Its budget is 250 million steps, or a higher Rules.MaxSteps, and its time limit a minute.
// A lack of space or memory fails only that query, at that replica.
//
// Query must therefore be safe for concurrent calls, also with Execute and Advance. It is if it uses only its
// arguments. Otherwise set Rules.SerialQueries. A type that embeds the DB also gets serial queries: see
// [DB.OffersViews].
//
// # Deterministic SQL
//
// All replicas must compute the same results. These constructs return an error that wraps [ErrRefused] and names the
// alternative. In a migration, including its defaults, views and triggers, they make Open fail.
//
//   - The modifiers 'localtime' and 'utc' of the date functions, and arguments of type time.Time.
//   - random(), randomblob() and mathematical functions such as pow(). Most string, aggregate, window and JSON
//     functions are allowed.
//   - json_group_array(), json_group_object() and json_pretty(), whose memory has no limit. In the definition of a
//     table or an index, also the functions that build JSON from values, such as json_array() and json_set().
//   - last_insert_rowid() and changes(). Use RETURNING, and the result of [Tx.Exec].
//   - PRAGMA, ATTACH, ANALYZE, VACUUM, EXPLAIN, transaction statements and the keyword ROLLBACK.
//   - Temporary and virtual tables, and the names dbstat, prime_state, sqlite_* and pragma_*, even as strings.
//   - Schema changes outside a migration, and writes in Rules.Query.
//   - The row ID 9223372036854775807, after which SQLite chooses IDs at random.
//
// CURRENT_TIMESTAMP and 'now' give the agreed timestamp, Record.Time, in UTC. In a query, that is the last record's.
// The date functions need rules = 9. Open refuses an untested version of SQLite, which could choose other plans.
//
// # Limits
//
// A call has a budget of Rules.MaxSteps steps. It counts work and not time, so it ends at the same point on all
// replicas. A call that exceeds it is rejected, even if it ignores the error. The default keeps an update to about
// 250 ms and 30 MiB of writes, whatever its arguments and the stored values. It allows for one of these:
//
//   - scanning 250,000 small rows, or looking up 30,000 through an index;
//   - appending 1.8 MB, changing 6,000 consecutive rows, or writing 1,800 scattered entries of tables and indexes.
//
// Divide larger work among updates with LIMIT. A statement is charged as if each value that it copies or compares were
// the largest in its column, so one client's large value can make the calls of others fail until it is deleted.
// Limit sizes with CHECK (length(x) <= N), and limit the rows that one deletion cascades to. If Advance fails after
// much work, it pauses for 2.5 seconds per million steps, or until the next version. Pass a client's data only as
// arguments: SQL that a client has written could stall every replica. The budget does not limit the Go code of your
// functions.
//
// A call that exceeds its budget or takes 100 ms is logged with the client's key, and with its costliest statement, the
// plan and the column that made it expensive. That message has no arguments or literals.
//
// A call may also read at most 64 MiB of rows. A value or a row has at most 16 MiB.
//
// Memory does not grow with the database. Large updates and sorts use temporary files beside it.
//
// # Large databases
//
// From 250 MB of rows on, replicas convert the database by themselves to snapshots whose cost follows the changes. That
// needs rules = 9, and prime status shows the progress. Allow each replica disk space for four times the rows, or seven
// times for a queue. A hidden table then has all rows again, and deleted ones for up to a week. It is in snapshots,
// new backups, and the files of replicas and followers, but not in the result of unpack. After ALTER TABLE, the
// altered table is converted again in the background.
//
// # Migrations
//
// Append a script to Rules.Migrations, install the program on each replica, and raise the cluster's application
// version. All replicas then run the script before the same record. Until then, the functions of the new program must
// behave as the old ones did: check Tx.Schema.
//
// [ReadMigrations] reads the files of goose, golang-migrate, sqlx and dbmate. A migration's version is its index, so
// start a new cluster that has 40 of them with prime init --application-version 39. A replica logs the newest version
// while the cluster has an older one.
//
// Scripts may be written as for those tools:
//
//   - Only up sections run.
//   - Line ends (LF or CRLF) and a byte order mark (UTF-8 or UTF-16) do not matter. Within quotes, a line end is data,
//     so a script that has one there must be saved with LF.
//   - BEGIN and COMMIT are ignored, because each migration is atomic. So are PRAGMAs that only tune SQLite or report,
//     such as journal_mode and foreign_key_check. PRAGMA legacy_alter_table applies until the end of the script.
//   - Foreign keys are checked at the end. DELETE and UPDATE cascade only after PRAGMA foreign_keys = ON in the same
//     script. DROP TABLE never does, so a script can replace a table by a copy.
//   - A table that is replaced under the same name keeps its AUTOINCREMENT counter.
//
// Errors name the file and the line. SQL that would silently have another meaning, such as a parameter or goose's
// ENVSUB, makes ReadMigrations fail. For a script from elsewhere, Open logs the error, and the migration fails.
//
// Updates pause while a migration runs. Before the vote, each replica therefore tries it on its data
// ([DB.TryMigration]): prime change shows the pause, and is refused after an error, without enough disk space, or if
// the replicas have different scripts or budgets. If later data makes the migration fail, it changes nothing, and prime
// change fails. Tx.Schema then stays behind Tx.Version, and the next version tries again. That and a failing
// Rules.Advance are health warnings ([DB.Report]).
//
// # Correcting a failed script
//
// A script that has failed only in trials may be edited. If it has failed after the vote, prefer to correct the data:
// a replica or follower that replays the failure with an edited script may succeed, and then diverges. Open cannot
// detect that edit. If the script itself is wrong:
//
//  1. Start all replicas and followers with the unedited program, and wait until each reports the failed migration.
//  2. Run prime backup, which requests a checkpoint, and wait until each of them has that checkpoint.
//  3. Edit the script, append an empty one, deploy the program everywhere, and raise the application version.
//
// Afterwards, never start a replica or follower from a copy of its data directory that precedes step 2.
//
// # Other programs
//
// For reports and EXPLAIN, use a verified copy from the commands follow and unpack of package service
// (docs/develop/data.md). Any program may also read a replica's file. Keep its transactions short: while one is open,
// the WAL grows, and from 256 MiB on the replica has the health warning database-reader. Updates do not wait for it.
//
// The file is read-only for other programs, so VACUUM fails, and so do backup tools that need their own tables, such as
// Litestream. Use prime backup. Below rules = 9, a write succeeds, but stops the replica, and its next start rebuilds
// the database from the cluster.
//
// To share data, use unpack: the files of replicas and followers contain deleted rows. For a writable duplicate, use
// .dump --nosys. VACUUM INTO and .backup also copy a large database's hidden table, which keeps the rows that you
// delete from the duplicate.
//
// # The version of SQLite
//
// Versions of SQLite count steps differently, and some results differ. Open therefore accepts only the versions of
// modernc.org/sqlite and modernc.org/libc that this module requires, and its error has the command that selects them.
//
// Each application version belongs to one version of SQLite, and a program stops before a record that belongs to
// another. If a release of this module changes SQLite, say to 3.60.0, upgrade a service with 8 migrations like this:
//
//  1. Append an empty migration, set Rules.SQLite to map[int]string{8: "3.60.0"}, and build the service twice: with the
//     old release, and with the new one.
//  2. Try the new build in a separate cluster, on a backup: prime restore --application-version 8. That also shows how
//     long step 4 will take.
//  3. Deploy the old build to all replicas and followers, one at a time.
//  4. Run prime change application_version=8, and confirm the stop. Each replica and follower stops before the first
//     record of that version. Start the new build on each as soon as it has stopped. It restores the database from the
//     last checkpoint, and updates resume once a quorum has done that.
//
// The wrong build changes no result: it stops, and names the SQLite that is needed. A replica that was down in step 4
// may need the old build first. Keep the entry in all later programs.
package sqlite
