// Package errkind classifies errors for errors.Is without changing their text.
package errkind

import (
	"errors"
	"slices"
)

// ErrInvalid is the kind of an error in an argument or a configuration. Commands exit with 2 for it.
var ErrInvalid = errors.New("invalid argument or configuration")

// ErrUnavailable is the kind of error for a cluster in which too few replicas respond or agree.
var ErrUnavailable = errors.New("too few replicas are available")

// ErrLocked is the kind of error for a database that another program has locked. Opening it again can succeed.
var ErrLocked = errors.New("another program has locked the database")

// ErrReset stops a replica whose cluster is reset. It matches the errors of kind GivenUp, but they do not match it: a
// replica's process restarts the replica after a reset, and exits after a rollback.
var ErrReset = Mark(errors.New("the cluster is being reset to an empty state"), GivenUp.New("reset"))

// Mark returns an error with the text of err that also matches each of the kinds. It returns nil if err is nil.
func Mark(err error, kinds ...error) error {
	if err == nil {
		return nil
	}
	return &marked{err, kinds}
}

// Invalid marks err as ErrInvalid, and as the other kinds.
func Invalid(err error, kinds ...error) error { return Mark(err, append(kinds, ErrInvalid)...) }

type marked struct {
	error
	kinds []error
}

func (m *marked) Unwrap() error { return m.error }

func (m *marked) Is(target error) bool {
	return slices.ContainsFunc(m.kinds, func(kind error) bool { return errors.Is(kind, target) })
}
