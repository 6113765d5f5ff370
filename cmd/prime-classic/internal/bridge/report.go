package bridge

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/sys/health"
)

// Reasons for dropping a datagram, which are metric labels.
const (
	droppedMalformed = "malformed"
	droppedSignature = "signature"
	droppedUser      = "user"
	droppedOld       = "old"
	droppedOrdered   = "ordered"
)

// Names of health warnings.
const (
	troubleState   = health.ClassicState
	troubleAtime   = "classic-atime"
	troubleKeys    = "classic-keys"
	troubleRefresh = "classic-refresh"
	troubleClient  = "classic-client"
)

// refusalTime is how long troubleClient lasts if the client sends nothing more.
const refusalTime = time.Hour

type metrics struct {
	dropped           *prometheus.CounterVec
	transfers, resets prometheus.Counter
	ready             prometheus.Gauge
}

func newMetrics() metrics {
	m := metrics{
		dropped: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "prime_classic_dropped_total",
			Help: "Datagrams that were dropped, or replaced by a no-op after ordering."}, []string{"reason"}),
		transfers: prometheus.NewCounter(prometheus.CounterOpts{Name: "prime_classic_transfers_total",
			Help: "State transfer signals for the application."}),
		resets: prometheus.NewCounter(prometheus.CounterOpts{Name: "prime_classic_resets_total",
			Help: "System resets."}),
		ready: prometheus.NewGauge(prometheus.GaugeOpts{Name: "prime_classic_application_ready",
			Help: "1 if an application is connected and needs no state transfer."}),
	}
	for _, reason := range []string{droppedMalformed, droppedSignature, droppedUser, droppedOld, droppedOrdered} {
		m.dropped.WithLabelValues(reason)
	}
	return m
}

// Metrics returns the bridge's metrics.
func (b *Bridge) Metrics() []prometheus.Collector {
	return []prometheus.Collector{b.dropped, b.transfers, b.resets, b.ready}
}

// Troubles returns the bridge's health warnings.
func (b *Bridge) Troubles() []prime.Trouble { return b.troubles.All() }

func (b *Bridge) drop(reason string, why error) {
	b.dropped.WithLabelValues(reason).Inc()
	b.limited.Warn("dropped a datagram: "+reason, slog.Any("why", why))
}

// problem returns why the application is unavailable, or "".
func (b *Bridge) problem() string {
	switch {
	case b.out == nil:
		return "no application is connected; start it"
	case b.out.hung() || b.out.stalled:
		return "the application does not read its socket; resume or restart it"
	case b.hasState(), b.transfer.routine && time.Since(b.transfer.since) < refreshGrace:
		return ""
	}
	return "the application waits for a state transfer; if this lasts, check the other replicas' applications " +
		"and the network between the applications"
}

// report updates the health warnings and the gauge.
func (b *Bridge) report() {
	if problem := b.problem(); problem != "" {
		b.troubles.Begin(troubleState, problem)
		b.ready.Set(0)
	} else {
		b.troubles.End(troubleState)
		b.ready.Set(1)
	}
	if o := b.out; o != nil && o.usesTransfers() && o.read.Load() > 1 && !o.observed() {
		b.troubles.Begin(troubleAtime, "the daemon cannot see whether the master receives its state, and gives it no "+
			"periodic transfers; restart the master if it answers no client, as after a failure of Spines; "+
			"keep the master's sm_ipc_main socket in the directory of --sockets, "+
			"mount that without noatime, and run both as the same user")
	} else {
		b.troubles.End(troubleAtime)
	}
	b.reportRefresh()
	b.reportClients()

	var others []string
	for id, m := range b.state.Members {
		if m.Fingerprint != 0 && m.Fingerprint != b.fingerprint && b.replay.Load() == 0 {
			others = append(others, fmt.Sprint("r", id))
		}
	}
	if len(others) == 0 {
		b.troubles.End(troubleKeys)
		return
	}
	b.troubles.Begin(troubleKeys, "the public RSA keys or --protocol differ at "+strings.Join(others, ", ")+
		", so the applications can diverge; make them equal, and restart the corrected daemons")
}

func (b *Bridge) reportRefresh() {
	if !b.refreshOverdue() {
		b.troubles.End(troubleRefresh)
		return
	}
	remedy := "repair unavailable masters, reduce the load if the masters are behind, and check the clocks"
	if id := b.out.blocker; id != 0 {
		remedy = fmt.Sprintf("it was postponed because r%d requested the state; check the masters' network first, "+
			"and stop that daemon only if the network works; also %s", id, remedy)
	}
	b.troubles.Begin(troubleRefresh, "the master's periodic transfer is overdue, so it may answer no client; "+remedy)
}

func (b *Bridge) reportClients() {
	maps.DeleteFunc(b.refused, func(_ uint32, at time.Time) bool { return time.Since(at) > refusalTime })
	if len(b.refused) == 0 {
		b.troubles.End(troubleClient)
		return
	}
	b.troubles.Begin(troubleClient, fmt.Sprintf("updates of senders %v are dropped as old; correct each client's clock "+
		"and restart it, and if its clock was far ahead, %s", slices.Sorted(maps.Keys(b.refused)), replaceKey))
}
