package sweep

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// The faults.
const (
	noFault = "none"
	kill    = "kill"
	power   = "power"
	eio     = "eio"
	enospc  = "enospc"
	hang    = "hang"
	damage  = "damage"
)

// The scopes of a fault.
const (
	scopeOne  = "one"
	scopeDown = "down" // one machine, while another replica is down
	scopeAll  = "all"
)

// The variants of a cluster. The first three have the settings of prime init.
const (
	variantSecure   = "secure"
	variantLogDisk  = "logdisk"  // the write-ahead log has its own disk
	variantNames    = "names"    // the directories' names consist of special characters
	variantTLS      = "tls"      // no datagrams; replicas and any client submit signed updates
	variantUnsigned = "unsigned" // replicas and any client submit updates without signatures
)

var (
	faults   = []string{power, eio, kill, enospc, hang, damage}
	scopes   = []string{scopeOne, scopeDown, scopeAll}
	variants = []string{variantSecure, variantLogDisk, variantTLS, variantNames, variantUnsigned}
)

// scenario is one run of a cluster.
type scenario struct {
	Operation, Application, Variant, Scope, Fault string
	Point                                         point // zero without a fault
}

// secure reports whether the variant has the settings of prime init: only listed clients submit, and they sign.
func (s scenario) secure() bool { return s.Variant != variantTLS && s.Variant != variantUnsigned }

// point identifies a file operation in a way that is stable across runs.
type point struct {
	Machine string
	Kind    string // a vfs.Kind, kindCommit or kindIdle
	File    string // relative to the data directory, with N for numbers
	Site    string // the calling function, and a hash of the functions that called it
	Count   int    // 1 for the first operation that matches the fields above
	Damaged string // the file that the fault damages, in the same form as File
}

// String returns the name that parseScenario reads. It needs no quoting in a shell.
func (s scenario) String() string {
	name := strings.Join([]string{s.Operation, s.Application, s.Variant, s.Scope, s.Fault}, ",")
	if p := s.Point; s.Fault != noFault {
		name += fmt.Sprintf(",%s,%s,%s,%s,%d,%s", p.Machine, p.Kind, p.File, p.Site, p.Count, p.Damaged)
	}
	return strings.TrimSuffix(name, ",")
}

func parseScenario(name string) (s scenario, err error) {
	p := &s.Point
	fields := []any{&s.Operation, &s.Application, &s.Variant, &s.Scope, &s.Fault,
		&p.Machine, &p.Kind, &p.File, &p.Site, &p.Count, &p.Damaged}
	_, _ = fmt.Sscan(strings.ReplaceAll(name, ",", " "), fields...) // the last fields are optional
	if s.String() != name || findOperation(s.Operation) == nil || !slices.Contains(variants, s.Variant) ||
		!slices.Contains(scopes, s.Scope) || s.Fault != noFault && !slices.Contains(faults, s.Fault) {
		return s, fmt.Errorf("invalid scenario %q; copy the name from the output of the sweep", name)
	}
	return s, nil
}

// random returns the source of one of the scenario's random choices. It depends only on the scenario's name.
func (s scenario) random(purpose string) *rand.Rand {
	return rand.New(rand.NewChaCha8(sha256.Sum256([]byte(s.String() + purpose))))
}
