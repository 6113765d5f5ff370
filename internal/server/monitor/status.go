package monitor

import (
	"fmt"
	"time"

	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/sys/figures"
)

// Judgement is what this replica thinks of the leader, in milliseconds. What it does not know yet is left out.
type Judgement struct {
	TurnaroundMS float64  `json:"turnaround_ms"`           // the leader's, as a quorum sees it
	AcceptableMS *float64 `json:"acceptable_ms,omitempty"` // what a correct leader would need
	LimitMS      *float64 `json:"limit_ms,omitempty"`      // a leader whose turnaround is longer is suspected
	UsualMS      *float64 `json:"usual_ms,omitempty"`      // and one that usually takes longer than this
	OverdueMS    float64  `json:"overdue_ms"`              // how long it has owed something for longer, in this window
	StalledMS    float64  `json:"stalled_ms"`              // own standstill that was taken out of the measurements, since the start
	Suspected    bool     `json:"suspected"`               // this replica votes to replace the leader
}

// Application is how far this replica's application is.
type Application struct {
	// Phase is opening, skipping, following, needing, installing, replaying, matching or failed.
	Phase string `json:"phase"`
	// PhaseDone and PhaseTotal are its progress: bytes while installing, ordinals while skipping or replaying, or else 0.
	PhaseDone  uint64 `json:"phase_done"`
	PhaseTotal uint64 `json:"phase_total"`

	Ordinal       uint64 `json:"ordinal"`        // last one that it has dealt with
	BacklogBytes  int    `json:"backlog_bytes"`  // records that wait for it
	MissedFrom    uint64 `json:"missed_from"`    // first ordinal that it will not be given, or not as long as it is too slow; 0 if there is none
	MissedRecords uint64 `json:"missed_records"` // records that it was not given
	Way           string `json:"way"`            // how it comes to state that it lacks: none, engine, own
	// DifferAt is the ordinal of the last update for which a client has said, within an hour, that replicas returned
	// different results; 0 if none has. One client alone may be wrong, or lie: DifferClients is how many have.
	DifferAt      uint64 `json:"differ_at"`
	DifferClients int    `json:"differ_clients"`

	Version  int       `json:"version"`            // application_version of the epoch
	Database *Database `json:"database,omitempty"` // nil unless the application has an app.Reporter
}

// Database has the figures of an app.Report.
type Database struct {
	Version int   `json:"version"` // application version of its last record; -1 before the first
	Schema  int   `json:"schema"`  // last version whose migration has succeeded; -1 if there is none
	Bytes   int64 `json:"bytes"`
	// A running conversion has processed ConvertedBytes of ConversionBytes. Both are 0 otherwise.
	ConvertedBytes  int64 `json:"converted_bytes"`
	ConversionBytes int64 `json:"conversion_bytes"`
}

// SchemaText describes the schema and a conversion. It is no method, because programs see those.
func SchemaText(d *Database) string {
	text := fmt.Sprint("schema ", d.Schema)
	if d.Schema < 0 {
		text = "no schema"
	}
	if d.Schema < d.Version {
		text += fmt.Sprintf(" (migration %d has failed)", d.Schema+1)
	}
	if d.ConversionBytes > 0 {
		text += fmt.Sprintf(", converting (%d%%)", int(100*float64(d.ConvertedBytes)/float64(d.ConversionBytes)))
	}
	return text
}

// Lane is one origin's preorder lane.
type Lane struct {
	Origin     int    `json:"origin"`
	Held       uint64 `json:"held"`
	Preordered uint64 `json:"preordered"`
	Executed   uint64 `json:"executed"`
	Paced      bool   `json:"paced"` // rate limits have delayed the origin's requests in the last two seconds
}

// Storage is what the replica remembers.
type Storage struct {
	Mode     string `json:"mode"`      // ephemeral or durable
	LogBytes int64  `json:"log_bytes"` // 0 if there is none
	MaxBytes int64  `json:"max_bytes"` // at which it stops; 0 if there is none
	// Without is why the replica writes no log now, for people; empty if it does.
	Without string `json:"without,omitempty"`
	// Start is how a durable replica that had run before came to what it had been; nil for others, and until it has.
	Start *Start `json:"start,omitempty"`
}

// Start is how a replica went through its log.
type Start struct {
	LogBytes   int64   `json:"log_bytes"`
	Ordinal    uint64  `json:"ordinal"`     // that the image of the core had executed which it began with; 0: there was none
	ImageBytes int     `json:"image_bytes"` // of that
	ImageMS    float64 `json:"image_ms"`    // to read it
	Inputs     uint64  `json:"inputs"`      // that the core was given again after that
	MS         float64 `json:"ms"`          // for all of it, with waiting for the application
}

// Queues is what waits inside the replica.
type Queues struct {
	SubmitBytes    int `json:"submit_bytes"`    // own clients' updates that have not been introduced
	SubmitUpdates  int `json:"submit_updates"`  //
	IngressBytes   int `json:"ingress_bytes"`   // peers' messages that wait to be verified or handled
	EgressMessages int `json:"egress_messages"` // messages that wait to be signed and sent
	DeliverBytes   int `json:"deliver_bytes"`   // executed updates that wait to become records
	ReplyBytes     int `json:"reply_bytes"`     // results remembered
	Replies        int `json:"replies"`         //
}

// Counters count since the start.
type Counters struct {
	Steps      map[string]uint64 `json:"steps"`      // of the protocol core, by kind of input
	StepTimes  []Bucket          `json:"step_times"` // how long they took
	StepNanos  int64             `json:"step_ns"`    // all of them together
	Batches    uint64            `json:"batches"`    // batches of messages signed
	Signed     uint64            `json:"signed"`     // messages signed
	Ignored    []Drop            `json:"ignored"`    // messages that the protocol core ignored
	Refused    []Drop            `json:"refused"`    // messages refused before the protocol core saw them
	Submitted  uint64            `json:"submitted"`  // own clients' updates accepted
	Overloaded uint64            `json:"overloaded"` // own clients' updates refused because a queue was full
}

// Drop is messages of one peer that were dropped for one reason.
type Drop struct {
	Peer   int    `json:"peer"`
	Reason string `json:"reason"`
	Count  uint64 `json:"count"`
}

// JudgementOf converts the core's measurements of the leader.
func JudgementOf(j core.Judgement) Judgement {
	return Judgement{
		TurnaroundMS: milliseconds(j.Turnaround), AcceptableMS: known(j.Acceptable), LimitMS: known(j.Limit),
		UsualMS: known(j.Usual), OverdueMS: milliseconds(j.Overdue), StalledMS: milliseconds(j.Stalled), Suspected: j.Voted,
	}
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// known is d in milliseconds, nil if it stands for what is not known: no measurement is as long as a day.
func known(d time.Duration) *float64 {
	if d > 24*time.Hour {
		return nil
	}
	ms := milliseconds(d)
	return &ms
}

// PhaseText describes the phase of an application, with the progress of a long one. It is no method, because programs
// see those.
func PhaseText(a *Application) string {
	switch {
	case a.PhaseTotal == 0:
		return a.Phase
	case a.Phase == recovery.Installing.String():
		return fmt.Sprintf("%s, %s of %s", a.Phase, figures.Bytes(int(a.PhaseDone)), figures.Bytes(int(a.PhaseTotal)))
	}
	return fmt.Sprintf("%s, ordinal %d of %d", a.Phase, a.PhaseDone, a.PhaseTotal)
}
