package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/sys/health"
)

// TestClockWarningFailsNoProbe: both probes report a clock that disagrees with ordered time, and succeed.
func TestClockWarningFailsNoProbe(t *testing.T) {
	t.Parallel()
	s := inOrder()
	s.Troubles, s.Ages.OrderedLeadS = []prime.Trouble{{Name: health.Clock, Text: "a day ahead"}}, 86400
	h := Handler(stub(func() prime.Status { return s }))
	for path, want := range map[string]string{
		"/healthz": "ok\nwarning: a day ahead\n", "/readyz": "ok\nwarning: a day ahead\n",
		"/readyz?format=json": "\"warnings\": [\n    \"a day ahead\"",
		"/metrics":            "prime_ordered_time_lead_seconds 86400",
	} {
		if text := get(t, h, path, http.StatusOK); !strings.Contains(text, want) {
			t.Errorf("%s lacks %q: %s", path, want, text)
		}
	}
}
