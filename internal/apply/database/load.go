package database

import (
	"io"
	"log/slog"

	"github.com/primebft/prime/app"
)

// Load restores a snapshot into a database that has no position, outside of any stream. It refuses a database that has
// content. The position stays invalid, so no replica or follower resumes it. dir is Store.Dir.
func Load(db app.Database, dir string, from io.Reader) error {
	s := New(db)
	s.Dir = dir
	if err := s.Open([32]byte{}, slog.New(slog.DiscardHandler)); err != nil {
		return err
	}
	if err := s.clear(Point{}); err != nil {
		return err
	}
	return s.Guard.Restore(db, from)
}

// IsSuspect reports whether a stored position says that the state must be rebuilt.
func IsSuspect(stored []byte) bool { p, _ := decode(stored); return p.Format == formatSuspect }

// IsIncomplete reports whether a stored position is that of an unfinished Clear or Restore.
func IsIncomplete(stored []byte) bool { return len(stored) > 0 && isInvalid(stored) }

// Erase clears a database whose state is known to be wrong, without saving a copy.
func Erase(db app.Database) error {
	if _, err := db.Apply(nil, invalid()); err != nil {
		return err
	}
	return db.Clear()
}
