package errkind

import (
	"reflect"
	"strings"
)

// Kind is the meaning of the errors that several public packages declare under one name. Each of them keeps its own
// identity and message, on which programs may depend.
type Kind int

// The kinds are named after their errors.
const (
	Closed Kind = iota
	GivenUp
	NoQuery
	NotReader
	OutcomeUnknown
	Overloaded
	Oversized
	QueriesUnsupported
	QueryFailed
	ResultLost
	SessionExpired
)

// New returns a distinct error with the given message, which errors.Is matches with every error of the same kind.
func (k Kind) New(message string) error { return &sentinel{k, message} }

type sentinel struct {
	kind    Kind
	message string
}

// Error implements error.
func (e *sentinel) Error() string { return e.message }

// Is reports whether target is of the same kind.
func (e *sentinel) Is(target error) bool {
	other, ok := target.(*sentinel)
	return ok && other.kind == e.kind
}

const module = "github.com/primebft/prime"

// As implements the As method of err, which is a pointer to a struct. It succeeds if target asks for a type of this
// module with the same name and fields.
func As(err error, target any) bool {
	from, to := reflect.ValueOf(err), reflect.ValueOf(target)
	if to.Kind() != reflect.Pointer || to.IsNil() || to.Elem().Kind() != reflect.Pointer {
		return false
	}
	want := to.Elem().Type()
	if want.Elem().Name() != from.Type().Elem().Name() || !strings.HasPrefix(want.Elem().PkgPath()+"/", module+"/") ||
		!from.CanConvert(want) {
		return false
	}
	to.Elem().Set(from.Convert(want))
	return true
}
