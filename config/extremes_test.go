package config

import (
	"fmt"
	"strings"
	"time"
)

// Extreme is a node with one setting at the edge of what Validate accepts.
type Extreme struct {
	Table, Name string // "timing", `timing.ack="1m"`
	Largest     bool
	Set         func(*Node)
}

// Extremes lists the smallest and the largest valid value of every numeric setting but id. It is derived from
// nodeSettings, so a new setting is tested without further work.
func Extremes() []Extreme {
	var all []Extreme
	for _, s := range nodeSettings {
		for _, largest := range []bool{false, true} {
			n := LAN()
			if s.key == "id" || !setExtreme(s.at(&n), largest) {
				continue
			}
			all = append(all, Extreme{s.table, s.path() + "=" + strings.Trim(s.at(&n).literal(), `"`), largest,
				func(n *Node) {
					setExtreme(s.at(n), largest)
					makeValid(n, s.path())
				}})
		}
	}
	// The smallest interval between pings that is not 0.
	return append(all, Extreme{"suspect", "suspect.ping=1ms", false, func(n *Node) {
		n.Suspect.Ping, n.Suspect.Check = time.Millisecond, time.Millisecond
	}})
}

func setExtreme(v value, largest bool) (numeric bool) {
	switch v := v.(type) {
	case span:
		*v.p = pick(v.min, v.max, largest)
	case size:
		*v.p = pick(v.min, v.max, largest)
	case integer:
		*v.p = pick(v.min, v.max, largest)
	case number:
		*v.p = pick(v.min, v.max, largest)
	case optionalRate:
		return setExtreme(v.rate, largest)
	case rate:
		*v.p = pick[int64](64_000, 1e12, largest)
	case text, toggle:
		return false
	default:
		panic(fmt.Sprintf("no extremes are known for settings of type %T", v))
	}
	return true
}

func pick[T any](least, most T, largest bool) T {
	if largest {
		return most
	}
	return least
}

// makeValid adjusts the settings that Validate compares with the one that was changed.
func makeValid(n *Node, changed string) {
	t, s := &n.Timing, &n.Suspect
	if changed == "network.dial_max" {
		n.Network.DialMin = min(n.Network.DialMin, n.Network.DialMax)
	}
	n.Network.DialMax = max(n.Network.DialMin, n.Network.DialMax)
	switch changed {
	case "suspect.delta":
		if s.Delta <= t.Propose+s.Check {
			t.Propose, s.Check, s.Delta = 0, time.Millisecond, time.Millisecond+1
		}
	case "suspect.window":
		s.Ping, s.MaxStall = min(s.Ping, s.Window), min(s.MaxStall, s.Window)
	}
	if s.Ping == 0 {
		return
	}
	s.Ping = max(s.Ping, s.Check)
	s.Window = max(s.Window, s.Ping, s.MaxStall)
	t.Propose = min(t.Propose, time.Minute-s.Check-1)
	s.Delta = max(s.Delta, t.Propose+s.Check+1)
}
