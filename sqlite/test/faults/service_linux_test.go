package faults

import (
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/sqlite"
)

// rules do not detect duplicates, so an update that is executed twice leaves two rows.
var rules = sqlite.Rules{
	Migrations: []string{schema, "ALTER TABLE names ADD COLUMN retired INTEGER NOT NULL DEFAULT 0"},
	Execute:    execute,
	Advance:    expire,
}

const schema = `
CREATE TABLE names (id INTEGER PRIMARY KEY AUTOINCREMENT, owner BLOB NOT NULL, name TEXT NOT NULL) STRICT;
CREATE INDEX names_by_owner ON names (owner);
CREATE INDEX names_by_name ON names (name);
CREATE TABLE events (time INTEGER, id INTEGER, PRIMARY KEY (time, id)) STRICT, WITHOUT ROWID;
CREATE TRIGGER added AFTER INSERT ON names BEGIN INSERT INTO events VALUES (unixepoch(), new.id); END`

// execute handles "add NAME" and, in the second version, "retire ID". The result is the row's ID.
func execute(tx *sqlite.Tx, r app.Record) ([]byte, error) {
	var id int64
	err := sqlite.Reject([]byte("invalid"))
	switch verb, arg, _ := strings.Cut(string(r.Payload), " "); {
	case verb == "add":
		err = tx.QueryRow("INSERT INTO names (owner, name) VALUES (?, ?) RETURNING id", r.Client, arg).Scan(&id)
	case verb == "retire" && tx.Schema >= 1:
		err = tx.QueryRow("UPDATE names SET retired = 1 WHERE id = ? RETURNING id", arg).Scan(&id)
	}
	return strconv.AppendInt(nil, id, 10), err
}

// expire deletes the events after five seconds.
func expire(tx *sqlite.Tx, now int64) error {
	_, err := tx.Exec("DELETE FROM events WHERE time < ?", now/int64(time.Second)-5)
	return err
}

func open(cfg prime.Config, log *slog.Logger) (app.Application, error) {
	rules.Log = log
	db, err := sqlite.Open(filepath.Join(cfg.Dir, "names.db"), rules)
	if err != nil {
		return nil, err
	}
	return app.Durable(db), nil
}
