package cluster

import (
	"reflect"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/replica"
)

// patientSurvey lets Open wait so long for its one round of answers that a slow machine misses none.
func patientSurvey() prime.Option {
	return func(o *replica.Options) { o.Survey = time.Minute }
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
