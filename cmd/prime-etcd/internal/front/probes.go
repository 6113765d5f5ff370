package front

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/internal/sys/address"
)

var errNotOrdering = errors.New("the replicas report that they cannot order updates; run prime status")

var errReadOnly = errors.New("this frontend's key may read but not write; if it is meant to serve clients, an " +
	"operator can authorize it with prime change --add-frontend")

// Probes serves /health, /livez, /readyz and /metrics alone, for a port that asks for no certificate.
func (s *Server) Probes() http.Handler {
	mux := http.NewServeMux()
	s.handleProbes(mux)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		if r.TLS == nil && address.Rebound(local, r.Host, s.o.OwnNames...) && !s.acceptsHost(r) {
			s.refuseHost(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// probe is one of the checks of /livez or /readyz, by etcd's name for it.
type probe struct {
	name string
	run  func(context.Context) error
}

func (s *Server) handleProbes(mux *http.ServeMux) {
	mux.Handle("/metrics", s.metrics.handler())
	mux.Handle("/health", onlyGet(s.serveHealth))
	reads := probe{"serializable_read", s.readOwnCopy}
	for path, probes := range map[string][]probe{
		"/livez": {reads},
		"/readyz": {{"data_corruption", s.noCorruption}, reads, {"linearizable_read", s.readLatest},
			{"non_learner", func(context.Context) error { return nil }}},
	} {
		mux.Handle(path, s.serveProbes(path[1:], probes...))
		for _, p := range probes {
			mux.Handle(path+"/"+p.name, s.serveProbes(path[1:], p))
		}
	}
}

func onlyGet(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			w.Header().Set("Allow", http.MethodGet)
			http.Error(w, http.StatusText(http.StatusMethodNotAllowed), http.StatusMethodNotAllowed)
			return
		}
		serve(w, r)
	}
}

func (s *Server) readOwnCopy(ctx context.Context) error {
	if err := s.store.Err(); err != nil {
		return err
	}
	_, err := s.store.View().KV.Range(ctx, []byte{0}, nil, mvcc.RangeOptions{CountOnly: true})
	return err
}

// readLatest fails at once while the frontend is catching up or draining, so that load balancers avoid it. It also
// fails while the replicas answer reads but cannot order, and for a remote caller while the frontend refuses those.
func (s *Server) readLatest(ctx context.Context) error {
	if err := s.notServing(); err != nil {
		return errors.New(status.Convert(err).Message())
	}
	if err := s.barrier(ctx); err != nil {
		return err
	}
	if err := s.checkWrites(); err != nil {
		return err
	}
	if s.o.Exposed && s.anonymous(ctx) && !s.store.View().Auth.IsAuthEnabled() {
		return errors.New(AnonymousRefusal)
	}
	return nil
}

// checkWrites returns why a write would fail although reads work, or nil.
func (s *Server) checkWrites() error {
	switch {
	case !s.store.MayWrite():
		return errReadOnly
	case s.cannotOrder():
		return errNotOrdering
	}
	return nil
}

// cannotOrder reports whether the replicas say that they cannot order updates. They may still answer barriers.
func (s *Server) cannotOrder() bool {
	return s.standing.ordering.Stalled(s.life, s.standing.recent().Cluster)
}

// leads reports whether the frontend presents itself as the leader in its status and its metrics.
func (s *Server) leads() bool { return s.standing.hasLeader() && !s.cannotOrder() }

func (s *Server) noCorruption(context.Context) error {
	for _, a := range s.store.View().Alarms() {
		if a.Alarm == pb.AlarmType_CORRUPT {
			return errors.New("alarm activated: CORRUPT")
		}
	}
	return nil
}

func (s *Server) serveProbes(kind string, probes ...probe) http.Handler {
	return onlyGet(func(w http.ResponseWriter, r *http.Request) {
		var report strings.Builder
		failed := false
		for _, p := range probes {
			if slices.Contains(r.URL.Query()["exclude"], p.name) {
				continue
			}
			err := p.run(withPeer(r))
			s.metrics.checked(kind, p.name, err)
			if err != nil {
				failed = true
				fmt.Fprintf(&report, "[-]%s failed: %v\n", p.name, err)
			} else {
				fmt.Fprintf(&report, "[+]%s ok\n", p.name)
			}
		}
		if failed {
			http.Error(w, report.String(), http.StatusServiceUnavailable)
			return
		}
		if !r.URL.Query().Has("verbose") {
			report.Reset()
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		fmt.Fprintf(w, "%sok\n", &report)
	})
}

func (s *Server) serveHealth(w http.ResponseWriter, r *http.Request) {
	reason := s.illness(withPeer(r), r.URL.Query()["exclude"], r.URL.Query().Get("serializable") != "true")
	answer := map[string]string{"health": fmt.Sprint(reason == ""), "reason": reason}
	if warning := s.store.ClockWarning(); warning != "" { // no failure: all frontends may have it at once, for years
		answer["warning"] = warning
	}
	body, _ := json.Marshal(answer)
	if reason != "" {
		s.metrics.ill.Inc()
		http.Error(w, string(body), http.StatusServiceUnavailable)
		return
	}
	s.metrics.healthy.Inc()
	w.Write(body)
}

// illness is why the front is not healthy, as monitors know it from etcd; empty if it is.
func (s *Server) illness(ctx context.Context, excused []string, fresh bool) string {
	for _, a := range s.store.View().Alarms() {
		if !slices.Contains(excused, a.Alarm.String()) {
			return "ALARM " + a.Alarm.String()
		}
	}
	read := s.readOwnCopy
	if fresh {
		if read = s.readLatest; !s.standing.hasLeader() {
			return "RAFT NO LEADER"
		}
	}
	if err := read(ctx); err != nil {
		return "RANGE ERROR:" + err.Error()
	}
	return ""
}
