package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/health"
)

func TestEndpointHidesApplicationPanics(t *testing.T) {
	t.Parallel()
	const payload = "hunter2"
	why, _, _ := strings.Cut(delivery.Guarded(func() error { panic(payload) }).Error(), "\n")
	s := inOrder()
	s.State = node.StateCrashed + ": " + why
	s.Troubles = []prime.Trouble{{Name: health.EpochEnd, Text: "cannot make the last checkpoint (" + why + ")"}}
	s.Health = assess(&s)
	h := Handler(stub(func() prime.Status { return s }))
	const failed = http.StatusServiceUnavailable
	for path, code := range map[string]int{"/": http.StatusOK, "/?format=json": http.StatusOK, "/healthz": failed,
		"/healthz?format=json": failed, "/readyz": failed, "/readyz?format=json": failed} {
		text := get(t, h, path, code)
		if strings.Contains(text, payload) || !strings.Contains(text, "crashed: the application panicked; see the") {
			t.Errorf("%s must report the panic without its text:\n%s", path, text)
		}
	}
	if !strings.Contains(s.Health.Reasons[0], payload) || !strings.Contains(s.Troubles[0].Text, payload) {
		t.Errorf("the replica's own status was modified: %+v", s)
	}
}
