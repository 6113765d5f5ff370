package admin

import (
	_ "embed"
	"fmt"
	"html/template"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/transport"
)

//go:embed page.html
var pageText string

var pageTemplate = template.Must(
	template.New("page").Funcs(template.FuncMap{
		"peer": peerName, "size": size, "ms": milliseconds, "when": when, "word": state, "mayFail": monitor.MayFailText,
		"phase":  func(a monitor.Application) string { return monitor.PhaseText(&a) },
		"schema": monitor.SchemaText,
	}).Parse(pageText),
)

// size is a number of bytes for people.
func size(bytes int64) string {
	value, unit := float64(bytes)/(1<<20), "MiB"
	if value >= 1024 {
		value, unit = value/1024, "GiB"
	}
	return fmt.Sprintf("%.1f %s", value, unit)
}

// milliseconds is a duration for people; nil is not known.
func milliseconds(ms *float64) string {
	switch {
	case ms == nil:
		return "–"
	case math.Abs(*ms) < 10:
		return fmt.Sprintf("%.1f ms", *ms)
	case math.Abs(*ms) < 1000:
		return fmt.Sprintf("%.0f ms", *ms)
	}
	return fmt.Sprintf("%.1f s", *ms/1e3)
}

// when is a time for people, who may be elsewhere than the replica.
func when(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// pageView is what the page shows.
type pageView struct {
	*prime.Status
	monitor.Health
	Up     time.Duration
	Behind uint64
	Size   int
	Rows   []peerRow
	Linked bool // some rows have a Page
}

// peerRow is what the page shows of a peer.
type peerRow struct {
	transport.Peer
	Page        string   // of the peer; empty: not known
	Link        string   // how messages go there
	Trip        *float64 // in milliseconds; nil: not known
	Clock       *float64 // how far its clock is ahead, in milliseconds; nil: not known
	Leads       bool
	Convicted   bool
	Unavailable bool // by its own report
}

// newPageView is the page for whoever asks.
func newPageView(status *prime.Status, r *http.Request) pageView {
	v := pageView{Status: status, Health: assess(status), Up: time.Duration(status.UptimeS) * time.Second,
		Behind: behind(status), Size: len(status.Peers) + 1}
	pages := newPages(status.Address, r)
	for _, p := range status.Peers {
		row := peerRow{Peer: p, Link: "TLS", Page: pages.of(p.Address), Leads: p.ID == status.Leader,
			Convicted:   slices.Contains(status.Blacklist, p.ID),
			Unavailable: p.Connected && slices.Contains(status.UnavailablePeers, p.ID)}
		switch {
		case !p.Connected:
			row.Link = "down"
		case p.Datagrams:
			row.Link = "datagrams"
		}
		if p.RoundTrip > 0 {
			row.Trip = &p.RoundTrip
		}
		i := slices.IndexFunc(status.Ages.Clocks, func(c node.ClockLead) bool { return c.Peer == p.ID })
		if i >= 0 {
			lead := 1e3 * status.Ages.Clocks[i].LeadS
			row.Clock = &lead
		}
		v.Linked = v.Linked || row.Page != ""
		v.Rows = append(v.Rows, row)
	}
	return v
}

// page shows people how the replica is; to programs that want JSON it gives the whole status.
func (s *source) page(w http.ResponseWriter, r *http.Request) {
	status, err := s.status()
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	if wantsJSON(r) {
		writeJSON(w, http.StatusOK, status)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; img-src data:")
	_ = pageTemplate.Execute(w, newPageView(&status, r)) // it fails only if whoever asked has gone
}
