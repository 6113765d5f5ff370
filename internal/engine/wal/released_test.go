package wal

import (
	"reflect"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/compat/image"
	"github.com/primebft/prime/internal/compat/release1"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/wire"
)

// What release 1 writes if every number is 1. It reads no other field.
var (
	timingOfRelease1 = `{"Request":1,"Ack":1,"Summary":1,"Matrix":1,"Propose":1,"Retransmit":1,"Fetch":1,"Recon":1,` +
		`"Suspect":{"KLat":1,"Delta":1,"Floor":1,"Ping":1,"Check":1,"Window":1,"MaxStall":1}}`
	beganOfRelease1 = `{"Behaviour":5,"Wall":1,"Seed":[` + strings.Repeat("1,", 31) + `1],"Limits":{"UpdateBytes":1,` +
		`"RequestBytes":1,"RequestUpdates":1,"EagerBytes":1,"InFlight":1,"PendingBytes":1,"Sessions":1,` +
		`"SessionWindow":1,"OrdinalWindow":1,"History":1,"HistoryBytes":1,"CheckpointOrdinals":1,` +
		`"CheckpointBytes":1,"CheckpointTime":1,"Recon":true},"Timing":` + timingOfRelease1 + `}`
	resumedOfRelease1 = `{"Wall":1,"Timing":` + timingOfRelease1 + `}`
)

// ones is a T with 1 or true in every field, also in those that are added later.
func ones[T any]() (all T) {
	var fill func(reflect.Value)
	fill = func(v reflect.Value) {
		switch v.Kind() {
		case reflect.Struct:
			for i := range v.NumField() {
				fill(v.Field(i))
			}
		case reflect.Array:
			for i := range v.Len() {
				fill(v.Index(i))
			}
		case reflect.Bool:
			v.SetBool(true)
		default:
			v.Set(reflect.ValueOf(1).Convert(v.Type()))
		}
	}
	fill(reflect.ValueOf(&all).Elem())
	return all
}

// TestLogOfRelease1: whatever today's types hold, a log under rules 1 has the fields of release 1 and no others, and
// its images name no requests.
func TestLogOfRelease1(t *testing.T) {
	t.Parallel()
	began, resumed := ones[Began](), ones[core.Resumed]()
	began.Behaviour = release1.Behaviour
	if got := string(began.Record().Data); got != beganOfRelease1 {
		t.Errorf("the log begins with\n%s, want\n%s", got, beganOfRelease1)
	}

	request := wire.NewEnvelope(header,
		&wire.PreorderRequest{Seq: 1, Updates: []wire.Update{{Payload: make([]byte, leastNamed)}}})
	request.Finish(wire.Proof{Count: 1})
	var w Writer
	w.Begin(2, true)
	w.Input(1, core.Input{Resumed: &resumed}, false, false)
	w.Input(1, core.Input{Message: request}, false, false)
	if got := string(w.Take()[0].Data[8:]); got != resumedOfRelease1 {
		t.Errorf("a start is logged as\n%s, want\n%s", got, resumedOfRelease1)
	}

	layout, err := image.Of[held](1)
	if err != nil {
		t.Fatal(err)
	}
	taken, err := layout.Take(&held{[]*wire.Envelope{request}})
	if err != nil {
		t.Fatal(err)
	}
	i := &Image{Began: began, Back: 1 << 20, taken: taken}
	w.Begin(4, true)
	if w.Image(i); i.Needs != i.From {
		t.Errorf("an image before record %d needs record %d", i.From, i.Needs)
	}
	if got := string(i.Parts(1 << 20)[0].Data[partHeader+4:]); !strings.HasPrefix(got, beganOfRelease1) {
		t.Errorf("an image begins with\n%.600q, want\n%q", got, beganOfRelease1)
	}
}

// TestStartsWithLaterFields: release 2, and builds after it, have logged starts under rules 1 with fields that release
// 1 does not know. Those logs are read.
func TestStartsWithLaterFields(t *testing.T) {
	t.Parallel()
	timing := strings.Replace(timingOfRelease1, `}}`, `,"Pace":1,"Overdue":1}}`, 1)
	for _, more := range []string{"", `,"Unclean":false`} {
		text := `{"Wall":1,"Timing":` + timing + more + `}`
		e, err := parseResumed(append(make([]byte, 8), text...))
		if err != nil || e.Input.Resumed.Wall != 1 || e.Input.Resumed.Timing.Suspect.Overdue != 1 {
			t.Errorf("%s: %+v, %v", text, e.Input.Resumed, err)
		}
	}
}
