// Package rules is the list of what a replica can do: the protocols of all releases whose clusters this program goes on
// with. A cluster says in cluster.toml which of them is its own.
package rules

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/compat/image"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/build"
)

// Core is a replica of the protocol under some rules.
type Core interface {
	core.Machine
	// Status is where the replica is.
	Status() core.Status
	// Pending is how many updates of own clients wait to be introduced, and the bytes of their payloads.
	Pending() (updates, bytes int)
	// Progress is the last ordinal executed, the last of the gap-free prefix that is ordered, and the last of which
	// anything is kept.
	Progress() (executed, ordered, farthest uint64)
	// State is what executing everything up to now has left behind; its ordinal is 0 if nothing was executed.
	State() *effect.State
	// Numbers is, for each client, the number up to which its updates count as used, and the ordered time of the last
	// executed ordinal, Unix nanoseconds. It may take as long as State.
	Numbers(clients []wire.ClientID) (used []uint64, ordered int64)
}

// Kept is everything that a start goes on with, as it was after a step: the core, and what that had asked for and not
// got back.
type Kept struct {
	Core   Core
	Last   clock.Instant // of the last input
	Unsaid []Unsaid
	Jobs   []effect.Job // handed out and not done; nil where logs have facts: a start hands out others
}

// Unsaid is a message that the core wanted to send, and whose signed copy had not come back.
type Unsaid struct {
	To      group.Set
	Class   wire.Class
	Message *wire.Envelope // with a proof that is none, or without one
	Behind  uint64         // how many messages the replica has said since, and this one; 0 where logs have no facts
}

// Rules are what a core does, and what its replicas remember.
type Rules struct {
	Number    int    // as cluster.toml has it
	Behaviour uint32 // as the logs of its replicas have it
	// Facts says that logs have what the core decided, so that any program can go on with them. Otherwise the core has to
	// decide everything again, to the byte.
	Facts bool
	// Former are what an earlier release had under this number, in whose logs the core has to decide again; nil if there
	// is no such release. No replica runs under them any more.
	Former *Rules
	// New makes a replica that has seen nothing. It is an error if the configuration cannot work.
	New func(core.Config) (Core, error)
	// Take takes an image of what a replica remembers, which signs with header. It is an error if the core is of other
	// rules, or cannot be held by an image.
	Take func(*Kept, wire.Header) (*image.Image, error)
	// Read makes of an image, whose messages are within limits, what it was taken of.
	Read func([]byte, wire.Limits, core.Config) (*Kept, error)
	// Reads reports, as an error that says why, if an image is none of these rules.
	Reads func([]byte) error
	// Same reports, as an error that names the first difference, if two cores of these rules are not the same in all that
	// binds them, and without facts in all that they do from now on.
	Same func(a, b Core) error
}

// Reading is the rules under which a log is read that begins with a number of behaviour; nil if this program cannot.
func (r *Rules) Reading(behaviour uint32) *Rules {
	for ; r != nil; r = r.Former {
		if r.Behaviour == behaviour {
			return r
		}
	}
	return nil
}

// Newest is the number of the rules that new clusters have.
const Newest = feature.Newest

// all are the rules, by number from 1. An entry is nil if the minimal build leaves it out.
var all = [Newest]*Rules{release1Rules(), sinceRelease2(currentRules(2)), currentRules(3), currentRules(4),
	currentRules(5), currentRules(6), currentRules(7), currentRules(8), currentRules(9)}

// Of is the rules of a number; 0 is 1, because the clusters of release 1 do not say which rules they have.
func Of(number int) (*Rules, error) {
	number = max(number, 1)
	if number > Newest {
		return nil,
			fmt.Errorf("the cluster has rules %d, but this binary supports rules up to %d: use a newer version of Prime",
				number, Newest)
	}
	if all[number-1] == nil {
		return nil, build.Missing(fmt.Sprint("protocol version ", number))
	}
	return all[number-1], nil
}

// Plain reports whether replicas sign only what others are shown, and believe the rest because of the link that
// brought it.
func Plain(number int) bool { return feature.UnsignedMessages.In(number) }

// currentRules returns a protocol version of the current core. Package feature lists how the versions differ.
func currentRules(number int) *Rules {
	return &Rules{
		Number: number, Behaviour: Facts, Facts: true,
		New: func(cfg core.Config) (Core, error) {
			cfg.Rules = number
			return made(core.New(cfg))
		},
		Read: func(b []byte, limits wire.Limits, cfg core.Config) (*Kept, error) {
			cfg.Rules = number
			return readSections(b, limits, cfg)
		},
		Take: takeSections, Same: sameSections,
		Reads: func(b []byte) error {
			if !image.HasSections(b) {
				return errors.New("it is not a snapshot of protocol state")
			}
			return nil
		},
	}
}

// made is a core that was made, or no core at all.
func made[C Core](c C, err error) (Core, error) {
	if err != nil {
		return nil, err
	}
	return c, nil
}

func errOther(k *Kept) error { return fmt.Errorf("a %T is not a core of these rules", k.Core) }
