package hostile

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

// Frame is what a node is about to send to a neighbour.
type Frame struct {
	From, To int
	Class    wire.Class
	Bytes    []byte
}

// Lie is what a compromised node sends instead, after a while.
type Lie struct {
	Bytes []byte
	After time.Duration
}

// Behaviour is what a compromised node does. The zero value is that of a correct one.
type Behaviour struct {
	Sends  func(Frame) []Lie // instead of a frame; nil: the frame
	Slower time.Duration     // how much longer it says its links take than they do
	Flood  int64             // bits/s that it sends in the name of its replicas, with the highest priority
}

// Names is how behaviours are written, for people.
const Names = "black-hole, delay=400ms, drop=0.3, drop=timely, replay, corrupt, truncate, flood=30e6 (bits/s) and lie"

// slower is how much a node that lies adds to the latency of its links.
const slower = time.Second

// oldest is how many frames a node keeps that repeats them.
const oldest = 1 << 12

// Limits of what a node may be told.
const (
	mostDelay = time.Minute
	mostFlood = 1e10
)

// Parse reads the name of a behaviour. What is random in it comes from the seed.
func Parse(text string, seed uint64) (Behaviour, error) {
	name, value, given := strings.Cut(text, "=")
	random := rand.New(rand.NewPCG(seed, 0))
	usage := fmt.Errorf("unknown node behaviour %.80q; write one of %s", text, Names)
	switch {
	case name == "delay" && given:
		d, err := time.ParseDuration(value)
		if err != nil || d <= 0 || d > mostDelay {
			return Behaviour{}, usage
		}
		return Behaviour{Sends: func(f Frame) []Lie { return []Lie{{f.Bytes, d}} }}, nil
	case name == "drop" && value == "timely":
		return Behaviour{Sends: keep(func(f Frame) bool { return f.Class != wire.Timely })}, nil
	case name == "drop" && given:
		share, err := strconv.ParseFloat(value, 64)
		if err != nil || !(share > 0 && share <= 1) {
			return Behaviour{}, usage
		}
		return Behaviour{Sends: keep(func(Frame) bool { return random.Float64() >= share })}, nil
	case name == "flood" && given:
		rate, err := strconv.ParseFloat(value, 64)
		if err != nil || !(rate >= 1000 && rate <= mostFlood) {
			return Behaviour{}, usage
		}
		return Behaviour{Flood: int64(rate)}, nil
	case given:
		return Behaviour{}, usage
	case name == "black-hole":
		return Behaviour{Sends: func(Frame) []Lie { return nil }}, nil
	case name == "lie":
		return Behaviour{Slower: slower}, nil
	case name == "replay":
		return Behaviour{Sends: replay(random)}, nil
	case name == "corrupt":
		return Behaviour{Sends: func(f Frame) []Lie {
			b := bytes.Clone(f.Bytes)
			b[random.IntN(len(b))] ^= 1 << random.IntN(8)
			return []Lie{{Bytes: b}}
		}}, nil
	case name == "truncate":
		return Behaviour{Sends: func(f Frame) []Lie { return []Lie{{Bytes: f.Bytes[:random.IntN(len(f.Bytes))]}} }}, nil
	}
	return Behaviour{}, usage
}

// keep sends some frames as they are, and no others.
func keep(kept func(Frame) bool) func(Frame) []Lie {
	return func(f Frame) []Lie {
		if kept(f) {
			return []Lie{{Bytes: f.Bytes}}
		}
		return nil
	}
}

// replay sends every frame twice, and an old one with it.
func replay(random *rand.Rand) func(Frame) []Lie {
	var old [][]byte
	return func(f Frame) []Lie {
		if len(old) < oldest {
			old = append(old, f.Bytes)
		} else {
			old[random.IntN(oldest)] = f.Bytes
		}
		return []Lie{{Bytes: f.Bytes}, {Bytes: old[random.IntN(len(old))]}, {Bytes: f.Bytes, After: time.Second}}
	}
}
