package wal

import (
	"strings"
	"testing"
)

// timingOfRelease1 is the timing that release 1 logs if every number is 1.
const timingOfRelease1 = `{"Request":1,"Ack":1,"Summary":1,"Matrix":1,"Propose":1,"Retransmit":1,"Fetch":1,"Recon":1,` +
	`"Suspect":{"KLat":1,"Delta":1,"Floor":1,"Ping":1,"Check":1,"Window":1,"MaxStall":1}}`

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
