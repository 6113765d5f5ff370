// Package shape is a Byzantine replica that shapes its traffic. All its messages are valid and consistent, so it is
// never proven faulty, but a Strategy decides their size, order, rate and recipients. Strategies can be drawn, mutated,
// printed and parsed, so that a search can look for the worst one (docs/internals/latency-simulation.md).
package shape

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Strategy is a pipeline: each outgoing message passes through the rules in order.
type Strategy []Rule

// Rule is one action on some kinds of messages, for some peers, during some part of a run.
type Rule struct {
	Action Action
	Kinds  Kinds
	Peers  group.Set // 0: all correct replicas

	// The Action says which of these parameters it uses.
	Time    time.Duration
	Count   int
	Size    int
	Updates int

	From, Until time.Duration // since the start of the run; an Until of 0 is the end
	Period      time.Duration // the rule applies only in the first half of each period; 0: throughout
}

// Action is what a rule does.
type Action uint8

// The actions. The last three create messages, which then pass through all other rules; they ignore Kinds and Peers.
const (
	Drop    Action = iota // every Count-th message
	Ignore                // incoming messages, so that the replica falls behind and asks for help
	Delay                 // every Count-th message by Time, so that the others overtake it
	Trickle               // send one message per Time
	Save                  // hold messages until there are Count, or for Time, and then send them at once
	Reverse               // like Save, but send the newest first
	Shuffle               // like Save, but send in random order
	Repeat                // send the latest message again, Count times at intervals of Time
	Replay                // send the first message of each kind again at intervals of Time, Count copies in all
	Split                 // cut a message that is a list into messages of Count entries
	Request               // one request per Time, of Size bytes in Updates updates, up to Count ahead of execution
	Offer                 // like Request, on the fast path
	Propose               // as leader, one more proposal per Time, up to Count ahead, with at most Size bytes of rows
	actions
)

var actionNames = [actions]string{"drop", "ignore", "delay", "trickle", "save", "reverse", "shuffle", "repeat",
	"replay", "split", "request", "offer", "propose"}

// creates reports whether the action makes new messages.
func (a Action) creates() bool { return a >= Request }

// Kinds is a set of message kinds. The empty set stands for all kinds.
type Kinds uint64

func (k Kinds) has(kind wire.Kind) bool { return k == 0 || k&(1<<kind) != 0 }

// Limits of a parsed strategy.
const (
	maxRules  = 256
	maxNumber = 1 << 24
	maxTime   = 24 * time.Hour
)

// next returns the first time from t on at which the rule applies, and false if there is none.
func (r *Rule) next(t time.Duration) (time.Duration, bool) {
	if t = max(t, r.From); r.Period > 0 {
		if phase := (t - r.From) % r.Period; 2*phase >= r.Period {
			t += r.Period - phase
		}
	}
	return t, r.Until == 0 || t < r.Until
}

func (r *Rule) active(t time.Duration) bool {
	next, ok := r.next(t)
	return ok && next == t
}

// parameter is a numeric field of a rule. One of the pointers is set.
type parameter struct {
	name   string
	time   *time.Duration
	number *int
}

func (r *Rule) parameters() []parameter {
	return []parameter{{"time", &r.Time, nil}, {"count", nil, &r.Count}, {"size", nil, &r.Size},
		{"updates", nil, &r.Updates}, {"from", &r.From, nil}, {"until", &r.Until, nil}, {"period", &r.Period, nil}}
}

// String returns the text that Parse reads, such as "drop,kinds=PREPARE+COMMIT,peers=2 delay,time=5ms".
func (s Strategy) String() string {
	if len(s) == 0 {
		return "none"
	}
	rules := make([]string, len(s))
	for i := range s {
		rules[i] = s[i].text()
	}
	return strings.Join(rules, " ")
}

func (r *Rule) text() string {
	text, separator := actionNames[r.Action], ",kinds="
	for k := wire.KindPreorderRequest; k <= wire.LastKind && r.Kinds != 0; k++ {
		if r.Kinds.has(k) {
			text, separator = text+separator+k.String(), "+"
		}
	}
	separator = ",peers="
	for id := range r.Peers.All() {
		text, separator = text+separator+strconv.Itoa(int(id)), "+"
	}
	for _, p := range r.parameters() {
		if p.time != nil && *p.time != 0 {
			text += fmt.Sprintf(",%s=%v", p.name, *p.time)
		} else if p.number != nil && *p.number != 0 {
			text += fmt.Sprintf(",%s=%d", p.name, *p.number)
		}
	}
	return strings.ReplaceAll(text, "µ", "u")
}

// Parse reads the text of Strategy.String. Without an error, the result is not nil.
func Parse(text string) (Strategy, error) {
	s, words := Strategy{}, strings.Fields(text)
	if text == "none" {
		return s, nil
	}
	if len(words) > maxRules {
		return nil, fmt.Errorf("%d rules are too many; use at most %d", len(words), maxRules)
	}
	for _, word := range words {
		fields := strings.Split(word, ",")
		action := slices.Index(actionNames[:], fields[0])
		if action < 0 {
			return nil, fmt.Errorf("unknown action %q; use one of %s", fields[0], strings.Join(actionNames[:], ", "))
		}
		r := Rule{Action: Action(action)}
		for _, field := range fields[1:] {
			name, value, _ := strings.Cut(field, "=")
			if err := r.set(name, value); err != nil {
				return nil, fmt.Errorf("invalid parameter %q of %s; %w", field, fields[0], err)
			}
		}
		s = append(s, r)
	}
	return s, nil
}

// set assigns a parameter. Its error is the remedy.
func (r *Rule) set(name, value string) (err error) {
	if name == "kinds" || name == "peers" {
		return r.setList(name, strings.Split(value, "+"))
	}
	for _, p := range r.parameters() {
		switch {
		case p.name != name:
			continue
		case p.time != nil:
			if *p.time, err = time.ParseDuration(value); err != nil || *p.time < 0 || *p.time > maxTime {
				return fmt.Errorf("use a duration from 0s to %v", maxTime)
			}
		default:
			if *p.number, err = strconv.Atoi(value); err != nil || *p.number < 0 || *p.number > maxNumber {
				return fmt.Errorf("use a number from 0 to %d", maxNumber)
			}
		}
		return nil
	}
	return errors.New("use kinds, peers, time, count, size, updates, from, until or period")
}

func (r *Rule) setList(name string, items []string) error {
	for _, item := range items {
		if name == "peers" {
			id, err := strconv.Atoi(item)
			if err != nil || id < 1 || id > group.MaxReplicas {
				return errors.New("use replica numbers, such as 2+3")
			}
			r.Peers = r.Peers.With(group.ID(id))
			continue
		}
		k := wire.LastKind
		for k > 0 && k.String() != item {
			k--
		}
		if k == 0 {
			return errors.New("use message names, such as PO-REQUEST+COMMIT")
		}
		r.Kinds |= 1 << k
	}
	return nil
}
