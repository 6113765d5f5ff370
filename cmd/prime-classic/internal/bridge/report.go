package bridge

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/primebft/prime"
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
	troubleState = "classic-state"
	troubleKeys  = "classic-keys"
)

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

// report updates the health warnings and the gauge.
func (b *Bridge) report() {
	ready := 0.0
	switch {
	case b.out == nil:
		b.troubles.End(troubleState)
	case b.out.stalled:
		b.troubles.Begin(troubleState, "the application does not read its socket and misses events; resume or restart it")
	case !b.hasState():
		b.troubles.Begin(troubleState, "the application waits for a state transfer; if it has state and this lasts, "+
			"start the other replicas' applications, and then restart this one")
	case !b.refresh.due.IsZero():
		b.troubles.Begin(troubleState, "the application may have missed its peers' messages in a partition; "+
			"it gets a state transfer when 2f+k+1 other applications are ready")
	default:
		b.troubles.End(troubleState)
		ready = 1
	}
	b.ready.Set(ready)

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
