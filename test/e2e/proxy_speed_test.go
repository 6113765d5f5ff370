package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/client"
)

// TestProxySpeed measures the proxy beside the Go client for docs/reference/performance.md. It checks only the results.
func TestProxySpeed(t *testing.T) {
	if os.Getenv("PRIME_PROXY_SPEED") == "" {
		t.Skip("a measurement: set PRIME_PROXY_SPEED=1 on a quiet machine")
	}
	c := newCluster(t, filepath.Join(t.TempDir(), "c"))
	c.start(1, 2, 3, 4)
	key, socket := filepath.Join(c.dir, "client.key"), filepath.Join(c.dir, "proxy.sock")
	spawn(t, "prime", "proxy", "--dir", c.dir, "--key", key, "--socket", socket).WaitLine("ready")
	cfg, err := client.Load(filepath.Join(c.dir, "cluster.toml"), key)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := client.Dial(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	send := httpCaller(socket)
	rates, latencies := map[string][]float64{}, map[string][]float64{}
	measure := func(name string, interval time.Duration, submit func([]byte) ([]byte, error)) {
		rate, latency := measureCallers(t, name, interval, submit)
		if interval == 0 {
			rates[name] = append(rates[name], rate)
		} else {
			latencies[name] = append(latencies[name], latency.Seconds()*1000)
		}
	}
	for range 3 {
		for _, interval := range []time.Duration{time.Second, 0} {
			measure("Go client", interval, func(payload []byte) ([]byte, error) {
				r, err := conn.Submit(t.Context(), payload)
				return r.Value, err
			})
			measure("proxy", interval, func(payload []byte) ([]byte, error) {
				return send("POST", "/v1/updates", payload)
			})
			measure("tickets", interval, func(payload []byte) ([]byte, error) {
				ticket, err := send("POST", "/v1/tickets", payload)
				if err != nil {
					return nil, err
				}
				return send("PUT", "/v1/updates/"+string(ticket), payload)
			})
			metrics, _ := send("GET", "/metrics", nil)
			t.Logf("%s", regexp.MustCompile(`(?m)^process_resident_memory_bytes.*`).Find(metrics))
		}
	}
	median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	table := "\n| callers use | p50 ms at 100 updates/s | peak updates/s | of the Go client |\n|---|--:|--:|--:|\n"
	for _, name := range []string{"Go client", "proxy", "tickets"} {
		table += fmt.Sprintf("| %s | %.1f | %.0f | %.2f |\n", name, median(latencies[name]), median(rates[name]),
			median(rates[name])/median(rates["Go client"]))
	}
	t.Log(table)
}

const speedCallers = 100

func httpCaller(socket string) func(method, path string, body []byte) ([]byte, error) {
	transport := &http.Transport{MaxIdleConnsPerHost: speedCallers,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }}
	return func(method, path string, body []byte) ([]byte, error) {
		request, err := http.NewRequest(method, "http://localhost"+path, bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		r, err := transport.RoundTrip(request)
		if err != nil {
			return nil, err
		}
		defer r.Body.Close()
		return io.ReadAll(r.Body)
	}
}

// measureCallers has each caller submit one update in each interval, or one after another if the interval is 0.
func measureCallers(
	t *testing.T, name string, interval time.Duration, submit func([]byte) ([]byte, error),
) (perSecond float64, median time.Duration) {
	const duration = 3 * time.Second
	var callers sync.WaitGroup
	begun, each, turn := time.Now(), make([][]time.Duration, speedCallers), time.Tick(interval/speedCallers)
	for i := range each {
		callers.Go(func() {
			for payload := fmt.Appendf(nil, "%300d", i); time.Since(begun) < duration; {
				if turn != nil {
					<-turn
				}
				sent := time.Now()
				if result, err := submit(payload); err != nil || !bytes.Equal(result, payload) {
					t.Errorf("%s: result %q, error %v", name, result, err)
				}
				each[i] = append(each[i], time.Since(sent))
			}
		})
	}
	callers.Wait()
	all := slices.Sorted(slices.Values(slices.Concat(each...)))
	return float64(len(all)) / time.Since(begun).Seconds(), all[len(all)/2]
}
