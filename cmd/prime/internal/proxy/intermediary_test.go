package proxy

import (
	"encoding/json"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/client"
)

// A load balancer reports a dead proxy as 502, which is final only if it comes from the proxy.
func TestExampleClientsRepeatAfterErrorOfIntermediary(t *testing.T) {
	examples := map[string]string{"python3": "python/proxy_client.py", "node": "node/proxy_client.js"}
	for interpreter, example := range examples {
		t.Run(interpreter, func(t *testing.T) {
			if _, err := exec.LookPath(interpreter); err != nil || testing.Short() {
				t.Skip("needs " + interpreter + ": make test-all runs it")
			}
			socket := filepath.Join(t.TempDir(), "s")
			l, _, err := Endpoint{Socket: socket}.Open()
			check(t, err)
			var requests atomic.Int32
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				switch requests.Add(1) {
				case 1:
					http.Error(w, "<html>Bad Gateway</html>", http.StatusBadGateway)
				case 2:
					status, body := describe(opQuery, client.ErrAnswerTooLarge)
					text, _ := json.Marshal(body)
					respond(w, status, typeJSON, text)
				}
			})}
			go func() { _ = server.Serve(l) }()
			defer server.Close()
			script, err := filepath.Abs("../../../../examples/" + example)
			check(t, err)
			cmd := exec.CommandContext(t.Context(), interpreter, script, "query", "s")
			cmd.Dir, cmd.Stdin = filepath.Dir(socket), strings.NewReader("get\n")
			out, err := cmd.CombinedOutput()
			if !strings.HasPrefix(string(out), "answer-too-large") {
				t.Errorf("after %d requests: %v: %s", requests.Load(), err, out)
			}
		})
	}
}
