package cluster

import (
	"reflect"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/replica"
)

// The helpers in this file reach settings that package prime does not export. They use reflection so that the library
// needs no hooks for tests.

// internalOption returns an option that changes the replica's internal options.
func internalOption(set func(*replica.Options)) prime.Option {
	return reflect.MakeFunc(reflect.TypeFor[prime.Option](), func(args []reflect.Value) []reflect.Value {
		set(args[0].Convert(reflect.TypeFor[*replica.Options]()).Interface().(*replica.Options))
		return nil
	}).Interface().(prime.Option)
}

// renewedOften removes the minimum time between two key rotations of another replica.
func renewedOften() prime.Option {
	return internalOption(func(o *replica.Options) { o.Renewals = time.Nanosecond })
}

// patientSurvey lets Open wait so long for its one round of answers that a slow machine misses none.
func patientSurvey() prime.Option {
	return internalOption(func(o *replica.Options) { o.Survey = time.Minute })
}

// numberFrom numbers the replica's next updates as if its clock had shown the given time when it started.
func numberFrom(t *testing.T, r *prime.Replica, from time.Time) {
	t.Helper()
	running := reflect.ValueOf(r).Elem().FieldByName("running")
	if !running.IsValid() || running.Type() != reflect.TypeFor[*replica.Replica]() {
		t.Fatal("prime.Replica has no field running of type *replica.Replica")
	}
	(*replica.Replica)(running.UnsafePointer()).Own().NumberFrom(from)
}
