package sqlite_test

import (
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/sqlite"
)

// names lets each client reserve names for an hour. The payload "?" counts the caller's names.
var names = sqlite.Rules{
	Migrations: []string{`
		CREATE TABLE names (name TEXT PRIMARY KEY, owner BLOB NOT NULL, expires INTEGER NOT NULL);
		CREATE INDEX names_by_owner ON names (owner);
		CREATE INDEX names_by_expiry ON names (expires);`,
	},
	Execute: func(tx *sqlite.Tx, r app.Record) ([]byte, error) {
		_, err := tx.Exec("INSERT INTO names (name, owner, expires) VALUES (?, ?, ?)",
			string(r.Payload), r.Client, r.Time+3600e9)
		if errors.Is(err, sqlite.ErrConstraint) {
			return nil, sqlite.Reject([]byte("taken"))
		}
		return []byte("reserved"), err
	},
	Query: func(tx *sqlite.Tx, client [32]byte, payload []byte) (count []byte, ok bool, err error) {
		if string(payload) != "?" {
			return nil, false, nil
		}
		err = tx.QueryRow("SELECT count(*) FROM names WHERE owner = ?", client).Scan(&count)
		return count, true, err
	},
	Advance: func(tx *sqlite.Tx, now int64) error {
		_, err := tx.Exec("DELETE FROM names WHERE expires <= ?", now)
		return err
	},
}

func Example() {
	dir, err := os.MkdirTemp("", "names")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	db, err := sqlite.Open(filepath.Join(dir, "names.db"), names)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	// A service passes this application to Prime, which delivers the records.
	application := app.Durable(db)
	for i, payload := range []string{"ada", "ada", "?"} {
		r := app.Record{Ordinal: uint64(i + 1), Index: 1, Total: 1, Origin: 1, Client: [32]byte{1}, Payload: []byte(payload)}
		fmt.Printf("%s\n", application.Deliver([]app.Record{r})[0])
	}
	// Output:
	// reserved
	// taken
	// 1
}
