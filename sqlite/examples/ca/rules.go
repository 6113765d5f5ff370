// Package ca has the replicated rules of a certificate authority. README.md describes its requests.
//
// The replicas record who has asked which issuer for a name, and the certificate that the issuer has signed. They hold
// no signing key, because one compromised replica would reveal it. They also parse no X.509, because replicas that
// were built with different releases of Go could disagree on what is valid.
package ca

import (
	"database/sql"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"regexp"
	"strconv"
	"strings"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/sqlite"
)

// Rules returns the rules for sqlite.Open.
func Rules() sqlite.Rules {
	return sqlite.Rules{
		Migrations: []string{schema, "ALTER TABLE certs ADD COLUMN reason INTEGER NOT NULL DEFAULT 0"},
		Execute:    execute,
		Query:      query,
		Advance:    expire,
		Rejected:   encode(Reply{Error: "internal error"}),
	}
}

// Times are Unix seconds. Each owner's events are numbered from 1, and the last 1,000 are kept.
const schema = `
CREATE TABLE certs (
	id         INTEGER PRIMARY KEY AUTOINCREMENT, -- not reused after a row has expired
	issuer     BLOB NOT NULL,
	owner      BLOB NOT NULL,
	name       TEXT NOT NULL,
	status     TEXT NOT NULL CHECK (status IN ('pending', 'valid', 'revoked')),
	not_before INTEGER NOT NULL,
	not_after  INTEGER NOT NULL,
	revoked    INTEGER NOT NULL DEFAULT 0,
	der        BLOB NOT NULL
) STRICT;
CREATE INDEX certs_by_owner ON certs (owner);
CREATE INDEX certs_by_name ON certs (name, issuer);
CREATE INDEX certs_by_status ON certs (issuer, status);
CREATE INDEX certs_by_expiry ON certs (not_after);

CREATE TABLE events (owner BLOB, seq INTEGER, id INTEGER, name TEXT, status TEXT, PRIMARY KEY (owner, seq))
	STRICT, WITHOUT ROWID;
CREATE TRIGGER requested AFTER INSERT ON certs BEGIN
	INSERT INTO events SELECT new.owner, ifnull(max(seq), 0) + 1, new.id, new.name, new.status
	FROM events WHERE owner = new.owner;
END;
CREATE TRIGGER changed AFTER UPDATE OF status ON certs BEGIN
	INSERT INTO events SELECT new.owner, max(seq) + 1, new.id, new.name, new.status FROM events WHERE owner = new.owner;
END;
CREATE TRIGGER expired AFTER DELETE ON certs BEGIN
	INSERT INTO events SELECT old.owner, max(seq) + 1, old.id, old.name, 'expired' FROM events WHERE owner = old.owner;
END;
CREATE TRIGGER trim_events AFTER INSERT ON events BEGIN
	DELETE FROM events WHERE owner = new.owner AND seq <= new.seq - 1000;
END;`

// These limits bound the state that one client can create, and keep each reply below Prime's limit of 1 MiB.
const (
	maxPayload = 4096
	maxCerts   = 100 // per owner, and per reply
	maxSeconds = 90 * 24 * 3600
)

// Reply is the result of every update and query, as JSON.
type Reply struct {
	Error  string  `json:"error,omitempty"`
	ID     int64   `json:"id,omitempty"`
	Certs  []Cert  `json:"certs,omitempty"`
	Events []Event `json:"events,omitempty"`
}

// Cert is a certificate, or the request for one.
type Cert struct {
	ID        int64  `json:"id"`
	Name      string `json:"name"`
	Status    string `json:"status"` // pending, valid or revoked
	NotBefore int64  `json:"not_before"`
	NotAfter  int64  `json:"not_after"`
	Revoked   int64  `json:"revoked,omitempty"`
	Reason    int    `json:"reason,omitempty"` // omitted if 0, so that the results of version 0 keep their bytes
	DER       []byte `json:"der"`              // the signing request, until the certificate replaces it
}

// Event is a change of a certificate's status, or its expiry.
type Event struct {
	Seq    int64  `json:"seq"`
	ID     int64  `json:"id"`
	Name   string `json:"name"`
	Status string `json:"status"`
}

// Reasons are the reasons for a revocation, with their codes from RFC 5280. They need application version 1.
var Reasons = map[string]int{"key-compromise": 1, "superseded": 4, "retired": 5}

var (
	hostName   = regexp.MustCompile(`^(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z]{2,63}$`)
	errInvalid = refuse("invalid request")
)

// ValidName reports whether a certificate may have this name.
func ValidName(name string) bool { return len(name) <= 253 && hostName.MatchString(name) }

func encode(r Reply) []byte {
	b, _ := json.Marshal(r) // a Reply has no type that can fail
	return b
}

func refuse(why string) error { return sqlite.Reject(encode(Reply{Error: why})) }

// number returns -1 if s is not a natural number.
func number(s string) int64 {
	n, err := strconv.ParseUint(s, 10, 63)
	if err != nil {
		return -1
	}
	return int64(n)
}

func words(payload []byte) []string {
	if len(payload) > maxPayload {
		return []string{""}
	}
	return strings.Split(string(payload), " ")
}

func execute(tx *sqlite.Tx, r app.Record) ([]byte, error) {
	id, now, err := int64(0), r.Time/1e9, errInvalid
	switch w := words(r.Payload); {
	case w[0] == "request" && len(w) == 5:
		id, err = request(tx, r.Client, now, w[1], w[2], number(w[3]), w[4])
	case w[0] == "issue" && len(w) == 3:
		id, err = issue(tx, r.Client, number(w[1]), w[2])
	case w[0] == "revoke" && len(w) == 2:
		id, err = revoke(tx, r.Client, now, number(w[1]))
	case w[0] == "revoke" && len(w) == 3 && Reasons[w[2]] != 0 && tx.Schema >= 1:
		id, err = revoke(tx, r.Client, now, number(w[1]))
		if err == nil {
			_, err = tx.Exec("UPDATE certs SET reason = ? WHERE id = ?", Reasons[w[2]], id)
		}
	}
	if errors.Is(err, sql.ErrNoRows) { // also for another client's certificate
		err = refuse("not found")
	}
	return encode(Reply{ID: id}), err
}

func request(tx *sqlite.Tx, owner [32]byte, now int64, key, name string, seconds int64, csr string) (int64, error) {
	issuer, keyErr := hex.DecodeString(key)
	der, derErr := base64.StdEncoding.DecodeString(csr)
	switch {
	case keyErr != nil || len(issuer) != 32 || derErr != nil || len(der) == 0:
		return 0, errInvalid
	case !ValidName(name):
		return 0, refuse("the name must be a host name in lower case")
	case seconds < 1 || seconds > maxSeconds:
		return 0, refuse("the lifetime must be from 1 second to 90 days")
	}
	var id, owned int64
	var taken bool
	err := tx.QueryRow(`SELECT (SELECT count(*) FROM certs WHERE owner = ?1),
		EXISTS (SELECT 1 FROM certs WHERE name = ?2 AND issuer = ?3 AND owner != ?1 AND status != 'revoked')`,
		owner, name, issuer).Scan(&owned, &taken)
	switch {
	case err != nil:
		return 0, err
	case taken:
		return 0, refuse("the name has another owner")
	case owned >= maxCerts:
		return 0, refuse("too many certificates")
	}
	err = tx.QueryRow(`INSERT INTO certs (issuer, owner, name, status, not_before, not_after, der)
		VALUES (?, ?, ?, 'pending', ?, ?, ?) RETURNING id`, issuer, owner, name, now, now+seconds, der).Scan(&id)
	return id, err
}

func issue(tx *sqlite.Tx, issuer [32]byte, id int64, cert string) (int64, error) {
	der, err := base64.StdEncoding.DecodeString(cert)
	if err != nil || len(der) == 0 {
		return 0, errInvalid
	}
	err = tx.QueryRow(`UPDATE certs SET status = 'valid', der = ?
		WHERE id = ? AND issuer = ? AND status = 'pending' RETURNING id`, der, id, issuer).Scan(&id)
	return id, err
}

// revoke is also how an issuer declines a request. The row stays until it expires, for the revocation list.
func revoke(tx *sqlite.Tx, client [32]byte, now, id int64) (int64, error) {
	err := tx.QueryRow(`UPDATE certs SET status = 'revoked', revoked = ?
		WHERE id = ? AND ? IN (owner, issuer) AND status != 'revoked' RETURNING id`, now, id, client).Scan(&id)
	return id, err
}

// expire deletes one row at a time, which fixes the order of the events. Later ordinals continue a long backlog.
func expire(tx *sqlite.Tx, now int64) error {
	for range 1000 {
		deleted, err := tx.Exec(`DELETE FROM certs
			WHERE id = (SELECT id FROM certs WHERE not_after < ? ORDER BY not_after, id LIMIT 1)`, now/1e9)
		if deleted == 0 || err != nil {
			return err
		}
	}
	return nil
}

// query takes the owner or issuer from the caller's key, and never from the payload.
func query(tx *sqlite.Tx, client [32]byte, payload []byte) (result []byte, ok bool, err error) {
	w := words(payload)
	if len(w) != 2 || number(w[1]) < 0 {
		return nil, false, nil
	}
	var r Reply
	switch after := number(w[1]); w[0] {
	case "list":
		r.Certs, err = certs(tx, "owner = ? AND id > ?", client, after)
	case "pending", "revoked":
		r.Certs, err = certs(tx, "issuer = ? AND status = ? AND id > ?", client, w[0], after)
	case "events":
		r.Events, err = events(tx, client, after)
	default:
		return nil, false, nil
	}
	return encode(r), true, err
}

func certs(tx *sqlite.Tx, where string, args ...any) (list []Cert, err error) {
	reason := "0"
	if tx.Schema >= 1 {
		reason = "reason"
	}
	rows, err := tx.Query("SELECT id, name, status, not_before, not_after, revoked, "+reason+", der FROM certs WHERE "+
		where+" ORDER BY id LIMIT ?", append(args, maxCerts)...)
	for err == nil && rows.Next() {
		var c Cert
		err = rows.Scan(&c.ID, &c.Name, &c.Status, &c.NotBefore, &c.NotAfter, &c.Revoked, &c.Reason, &c.DER)
		list = append(list, c)
	}
	return list, err
}

func events(tx *sqlite.Tx, owner [32]byte, after int64) (list []Event, err error) {
	rows, err := tx.Query("SELECT seq, id, name, status FROM events WHERE owner = ? AND seq > ? ORDER BY seq",
		owner, after)
	for err == nil && rows.Next() {
		var e Event
		err = rows.Scan(&e.Seq, &e.ID, &e.Name, &e.Status)
		list = append(list, e)
	}
	return list, err
}
