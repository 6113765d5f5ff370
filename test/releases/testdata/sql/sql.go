// Command sql is a service on the module sqlite, with two migrations and a row for each update. The query ?PAYLOAD
// returns the ID of that row. The program prints "cleared" when the database is rebuilt.
//
//	sql -dir DIR             # runs a replica, whose database is DIR/words.db
//	sql dump DIR             # prints that database as JSON
//	sql format DIR           # prints its file format
//	sql load DIR SNAPSHOT.gz # restores a saved database into it
package main

import (
	"compress/gzip"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	_ "modernc.org/sqlite"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/service"
	"github.com/primebft/prime/sqlite"
)

// The archives have the digest of these scripts, so they must stay as they are.
var migrations = []string{`
	CREATE TABLE words (id INTEGER PRIMARY KEY AUTOINCREMENT, payload TEXT NOT NULL, ordinal INTEGER NOT NULL,
		place INTEGER NOT NULL);
	CREATE INDEX words_by_payload ON words (payload);
	CREATE TABLE kinds (value);
	INSERT INTO kinds VALUES (NULL), (-9223372036854775807), ('gone'), (0.1), ('größe'), (x'00ff'), (''), (x'');
	DELETE FROM kinds WHERE value = 'gone';
	CREATE TABLE clock (name TEXT PRIMARY KEY, now INTEGER NOT NULL) WITHOUT ROWID;
	INSERT INTO clock VALUES ('agreed', 0);`, `
	ALTER TABLE words ADD COLUMN version INTEGER NOT NULL DEFAULT 0;
	CREATE TABLE audit (word INTEGER NOT NULL REFERENCES words ON DELETE CASCADE, size INTEGER NOT NULL,
		twice INTEGER GENERATED ALWAYS AS (2 * size));
	CREATE TRIGGER audited AFTER INSERT ON words BEGIN
		INSERT INTO audit (word, size) VALUES (new.id, length(new.payload));
	END;`,
}

// execute returns the update's row ID. It also uses up the next one, so that all IDs are odd.
func execute(tx *sqlite.Tx, r app.Record) ([]byte, error) {
	insert := "INSERT INTO words (payload, ordinal, place) VALUES (?, ?, ?) RETURNING id"
	if tx.Schema >= 1 {
		insert = "INSERT INTO words (payload, ordinal, place, version) VALUES (?, ?, ?, 1) RETURNING id"
	}
	var id, gap int64
	err := errors.Join(tx.QueryRow(insert, string(r.Payload), int64(r.Ordinal), int64(r.Index)).Scan(&id),
		tx.QueryRow(insert, "", 0, 0).Scan(&gap))
	if err == nil {
		_, err = tx.Exec("DELETE FROM words WHERE id = ?", gap)
	}
	return fmt.Append(nil, id), err
}

func advance(tx *sqlite.Tx, now int64) error {
	_, err := tx.Exec("UPDATE clock SET now = ?", now)
	return err
}

func query(tx *sqlite.Tx, _ [32]byte, payload []byte) (id []byte, ok bool, err error) {
	word, ok := strings.CutPrefix(string(payload), "?")
	if ok {
		err = tx.QueryRow("SELECT coalesce(max(id), 0) FROM words WHERE payload = ?", word).Scan(&id)
	}
	return id, ok, err
}

func database(dir string, log *slog.Logger) (*sqlite.DB, error) {
	return sqlite.Open(filepath.Join(dir, "words.db"),
		sqlite.Rules{Migrations: migrations, Execute: execute, Query: query, Advance: advance, Log: log})
}

type watched struct{ *sqlite.DB }

// OffersViews keeps the default of a program that does not embed the DB.
func (watched) OffersViews(any) bool { return true }

func (w watched) Clear() error {
	fmt.Fprintln(os.Stderr, "cleared")
	return w.DB.Clear()
}

func open(cfg prime.Config, log *slog.Logger) (app.Application, error) {
	db, err := database(cfg.Dir, log)
	if err != nil {
		return nil, err
	}
	return app.Durable(watched{db}), nil
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

// tables has the queries that produced the expected rows in the archives.
var tables = map[string]string{
	"schema": `SELECT sql FROM sqlite_schema WHERE name NOT GLOB 'prime_*' AND name NOT GLOB 'sqlite_*'
		ORDER BY type <> 'table', rowid`,
	"words": "SELECT id, payload, ordinal, place, version FROM words ORDER BY id",
	"audit": "SELECT rowid, word, size, twice FROM audit ORDER BY rowid",
	"kinds": "SELECT rowid, quote(value) FROM kinds ORDER BY rowid",
	"index": "PRAGMA integrity_check",
}

func reader(dir string) *sql.DB {
	return must(sql.Open("sqlite", "file:"+filepath.Join(dir, "words.db")+"?mode=ro&_pragma=busy_timeout(60000)"))
}

func dump(dir string) map[string][][]any {
	tx, all := must(reader(dir).Begin()), map[string][][]any{}
	for name, query := range tables {
		rows := must(tx.Query(query))
		for rows.Next() {
			var row []any
			for range must(rows.Columns()) {
				row = append(row, new(any))
			}
			must(0, rows.Scan(row...))
			all[name] = append(all[name], row)
		}
		must(0, rows.Err())
	}
	return all
}

func main() {
	switch os.Args[1] {
	case "dump":
		must(0, json.NewEncoder(os.Stdout).Encode(dump(os.Args[2])))
	case "format":
		var format int
		must(0, reader(os.Args[2]).QueryRow("PRAGMA user_version").Scan(&format))
		fmt.Print(format)
	case "load":
		db := must(database(os.Args[2], nil))
		must(0, errors.Join(db.Restore(must(gzip.NewReader(must(os.Open(os.Args[3]))))), db.Close()))
	default:
		service.Main(service.Program{Open: open, Options: []prime.Option{prime.WithTick(2 * time.Second)}})
	}
}
