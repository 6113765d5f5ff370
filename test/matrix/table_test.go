package matrix

import (
	"slices"
	"strings"
)

// value is one value of a dimension, by its name in testdata/pairs.txt.
type value string

const (
	durable   value = "durable"
	ephemeral value = "ephemeral"

	direct      value = "direct"
	overlay     value = "overlay" // beside direct links
	overlayOnly value = "overlay only"
	own         value = "own transport"

	embedded      value = "in process"
	embeddedPlain value = "in process, no snapshots"
	socket        value = "socket"
	socketPlain   value = "socket, no snapshots"

	withPort value = "client port"
	noPort   value = "no client port"
)

// dimensions are the values of storage, transport, application and port, as setup has them.
var dimensions = [][]value{
	{durable, ephemeral},
	{direct, overlay, overlayOnly, own},
	{embedded, embeddedPlain, socket, socketPlain},
	{withPort, noPort},
}

// setup is the local settings of one replica.
type setup struct{ storage, transport, application, port value }

func (s setup) String() string {
	return strings.Join([]string{string(s.storage), string(s.transport), string(s.application), string(s.port)}, "; ")
}

func (s setup) has(v value) bool {
	return v == s.storage || v == s.transport || v == s.application || v == s.port
}

func (s setup) usesOverlay() bool    { return s.has(overlay) || s.has(overlayOnly) }
func (s setup) hasDirectLinks() bool { return s.has(direct) || s.has(overlay) }
func (s setup) usesSocket() bool     { return s.has(socket) || s.has(socketPlain) }
func (s setup) hasSnapshots() bool   { return s.has(embedded) || s.has(socket) }

// answersQuestions reports whether the replica has a port at which others can ask for its state or its vote.
func (s setup) answersQuestions() bool { return s.has(withPort) || s.hasDirectLinks() }

// cannotRejoin reports whether the replica is ephemeral, and cannot get a new key after a restart.
func (s setup) cannotRejoin() bool { return s.has(ephemeral) && (s.has(own) || !s.answersQuestions()) }

// certifies reports whether the replica votes for the key rotation of another one. A replica with direct links asks at
// either port, any other only at the client port.
func (s setup) certifies(other setup) bool {
	reachable := s.has(withPort) || s.hasDirectLinks() && other.hasDirectLinks()
	s.port = withPort
	return reachable && s.limit(vote) == nil
}

// operation is something that the matrix does to each replica.
type operation string

const (
	restart operation = "restart"
	vote    operation = "vote"
	follow  operation = "follow"
	rotate  operation = "key rotation"
)

var operations = []operation{restart, vote, follow, rotate}

// limit is an operation that some replicas refuse. Every other operation must work.
type limit struct {
	operation operation
	who       string           // the replicas, for the manual
	applies   func(setup) bool // the same for the test
	reason    string           // the refusal must contain it
	remedy    string           // for the manual
	fix       func(*setup)     // the same for the test, if the remedy is another setup
}

func is(v value) func(setup) bool { return func(s setup) bool { return s.has(v) } }

// limits lists all refusals. If several apply to an operation, the replica reports the first.
var limits = []limit{
	{restart, "ephemeral, with `WithTransport` or no port", setup.cannotRejoin, "data directory has been used",
		"Make it durable.",
		func(s *setup) { s.storage = durable }},
	{vote, "`WithoutClients`", is(noPort), "connection refused",
		"Name it in `--absent`.", nil},
	{vote, "`WithTransport`", is(own), "WithTransport",
		"Name it in `--absent`, or omit the option.", nil},
	{vote, "ephemeral, embedded, without snapshots",
		func(s setup) bool { return s.has(ephemeral) && s.has(embeddedPlain) },
		"its application has no snapshots", "Name it in `--absent`.", nil},
	{follow, "`WithTransport`", is(own), "the epoch that the replica's transport serves has ended",
		"Reopen it with a new transport.", nil},
	{rotate, "ephemeral, with `WithTransport` or no port", setup.cannotRejoin, "data directory has been used",
		"Make it durable.",
		func(s *setup) { s.storage = durable }},
	{rotate, "`WithTransport`", is(own), "WithTransport",
		"Omit the option until it has a new key.",
		func(s *setup) { s.transport = direct }},
}

// limit is the reason why the replica refuses an operation; nil if the operation works.
func (s setup) limit(op operation) *limit {
	if i := slices.IndexFunc(limits, func(l limit) bool { return l.operation == op && l.applies(s) }); i >= 0 {
		return &limits[i]
	}
	return nil
}

// layout is the replicas of one cluster.
type layout []setup

// quorum is 2f+k+1, with f = 1.
func (l layout) quorum() int { return len(l)/2 + 1 }

// replicasSubmit reports whether the cluster has --replicas-submit, so that replicas without a client port introduce
// updates too. It does if it has such a replica, and none with both a client port and a built-in transport.
func (l layout) replicasSubmit() bool {
	usual := func(s setup) bool { return s.has(withPort) && !s.has(own) }
	return slices.ContainsFunc(l, is(noPort)) && !slices.ContainsFunc(l, usual)
}

// canReconfigure reports whether a quorum votes for a reconfiguration.
func (l layout) canReconfigure() bool {
	return len(slices.DeleteFunc(slices.Clone(l), func(s setup) bool { return s.limit(vote) != nil })) >= l.quorum()
}

// layouts are the clusters of the matrix. Each mixes what can be mixed: all its applications have snapshots or none
// has, and replicas with only an overlay need the overlay at all others.
var layouts = map[string]layout{
	"direct": {
		{durable, direct, embedded, withPort},
		{durable, direct, socket, withPort},
		{durable, overlay, embedded, withPort},
		{ephemeral, direct, socket, withPort},
		{durable, direct, embedded, noPort},
		{durable, own, socket, withPort},
	},
	"overlay": {
		{durable, overlayOnly, embedded, withPort},
		{durable, overlayOnly, socket, withPort},
		{durable, overlay, socket, withPort},
		{ephemeral, overlayOnly, embedded, withPort},
		{durable, overlay, embedded, withPort},
		{durable, overlayOnly, socket, noPort},
	},
	"ephemeral": {
		{ephemeral, overlay, embedded, withPort},
		{ephemeral, overlay, socket, withPort},
		{ephemeral, direct, embedded, withPort},
		{ephemeral, direct, socket, noPort},
	},
	"own": {
		{durable, own, embedded, withPort},
		{durable, own, socket, noPort},
		{durable, own, embedded, withPort},
		{ephemeral, own, embedded, withPort},
	},
	"direct without snapshots": {
		{durable, direct, embeddedPlain, withPort},
		{durable, direct, socketPlain, withPort},
		{durable, direct, embeddedPlain, noPort},
		{durable, direct, socketPlain, withPort},
	},
	"ephemeral without snapshots": {
		{durable, direct, embeddedPlain, withPort},
		{durable, direct, embeddedPlain, withPort},
		{durable, overlay, embeddedPlain, withPort},
		{durable, overlay, socketPlain, withPort},
		{durable, overlay, socketPlain, noPort},
		{ephemeral, direct, embeddedPlain, withPort},
	},
	"overlay without snapshots": {
		{durable, overlayOnly, embeddedPlain, withPort},
		{durable, overlayOnly, socketPlain, withPort},
		{durable, overlay, embeddedPlain, withPort},
		{durable, overlayOnly, embeddedPlain, withPort},
		{durable, overlay, socketPlain, withPort},
		{ephemeral, overlay, socketPlain, withPort},
	},
	"own without snapshots": {
		{durable, own, embeddedPlain, noPort},
		{durable, own, socketPlain, withPort},
		{durable, own, embeddedPlain, withPort},
		{ephemeral, own, socketPlain, withPort},
	},
}
