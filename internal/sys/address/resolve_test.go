package address

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sys/vnet"
)

// nameService is a network whose lookups can be slow, or fail.
type nameService struct {
	*memnet.Network
	mu     sync.Mutex
	answer string // "" makes lookups fail
	delay  time.Duration
}

func useNameService(t *testing.T) *nameService {
	n := &nameService{Network: memnet.New()}
	t.Cleanup(vnet.Use(n))
	t.Cleanup(func() { clear(resolved.names) })
	return n
}

func (n *nameService) set(answer string, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.answer, n.delay = answer, delay
}

func (n *nameService) LookupNetIP(ctx context.Context, _, host string) ([]netip.Addr, error) {
	n.mu.Lock()
	answer, delay := n.answer, n.delay
	n.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		answer = ""
	}
	if answer == "" {
		return nil, &net.DNSError{Err: "server misbehaving", Name: host}
	}
	return []netip.Addr{netip.MustParseAddr(answer)}, nil
}

func TestDialUsesTheLastKnownAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := useNameService(t)
		dial := byName(func(_ context.Context, _, to string) (net.Conn, error) { return nil, errors.New("dialed " + to) })
		for _, step := range []struct {
			answer string
			delay  time.Duration
			want   string
		}{
			{"", 0, "dial tcp: lookup r1.test: server misbehaving"},
			{"192.0.2.1", 3 * time.Second, "dialed 192.0.2.1:1"}, // the first lookup may take long
			{"", 0, "dialed 192.0.2.1:1 (the last known address; lookup r1.test: server misbehaving)"},
			{"", time.Hour, "dialed 192.0.2.1:1 (the last known address; lookup r1.test: no answer yet)"},
			{"192.0.2.2", 0, "dialed 192.0.2.2:1"},
			{"192.0.2.3", 10 * time.Second, "dialed 192.0.2.2:1 (the last"},
			{"192.0.2.3", 10 * time.Second, "dialed 192.0.2.3:1 (the last"}, // from the previous step's lookup
		} {
			n.set(step.answer, step.delay)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			if _, err := dial(ctx, "tcp", "r1.test:1"); !strings.HasPrefix(err.Error(), step.want) {
				t.Errorf("%+v: %v", step, err)
			}
			cancel()
			<-time.After(lookupLimit)
			synctest.Wait()
		}
	})
}

func TestOwnNameOutlastsTheNameService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := useNameService(t)
		if _, err := Listen("own.test:1"); !strings.Contains(ListenRemedy(err), "resolve") {
			t.Errorf("a name that never resolved: %v; %s", err, ListenRemedy(err))
		}
		source := Source{Host: "own.test", Patience: time.Second}
		for _, answer := range []string{"192.0.2.1", ""} {
			n.set(answer, 0)
			if got := fmt.Sprint(source.Addresses(t.Context())); got != "[192.0.2.1]" {
				t.Errorf("with the answer %q, it connects from %s", answer, got)
			}
		}
		l, err := Listen("own.test:1")
		if err != nil || l.Addr().String() != "192.0.2.1:1" {
			t.Fatalf("listener %v: %v", l, err)
		}
		_ = l.Close()
	})
}

func TestKeptNamesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		useNameService(t).set("192.0.2.1", time.Second)
		for i := range mostNames + 1 {
			_, _ = Lookup(t.Context(), "ip", fmt.Sprint("n", i))
		}
		if len(resolved.names) != mostNames || Last("n0") != nil {
			t.Errorf("%d names are kept, and the oldest has %v", len(resolved.names), Last("n0"))
		}
	})
}

// Each letter is one address of a name: it accepts, hangs, refuses, or is unreachable.
func TestDialAny(t *testing.T) {
	t.Parallel()
	for addresses, want := range map[string]error{"a": nil, "ha": nil, "urha": nil, "ah": nil,
		"u": syscall.ENETUNREACH, "uru": syscall.ECONNREFUSED, "hh": context.DeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			var addrs []netip.Addr
			for _, letter := range []byte(addresses) {
				addrs = append(addrs, netip.AddrFrom4([4]byte{192, 0, 2, letter}))
			}
			conn, err := dialAny(ctx, addrs, func(ctx context.Context, a netip.Addr) (net.Conn, error) {
				switch a.As4()[3] {
				case 'a':
					conn, _ := net.Pipe()
					return conn, nil
				case 'r':
					return nil, syscall.ECONNREFUSED
				case 'u':
					return nil, syscall.ENETUNREACH
				}
				<-ctx.Done()
				return nil, ctx.Err()
			})
			if !errors.Is(err, want) || want == nil && (conn == nil || ctx.Err() != nil) {
				t.Errorf("%s: got %v, want %v", addresses, err, want)
			}
		})
	}
}
