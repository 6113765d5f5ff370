package appsocket

import (
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/frame"
)

// Rules is app.Record.Rules for the records that follow. Only a process that has set Attach.Extended gets it.
type Rules struct{ Version uint32 }

// Append appends the frame of r.
func (r Rules) Append(b []byte) []byte {
	b, start := frame.Begin(b, KindRules)
	return frame.End(binary.LittleEndian.AppendUint32(b, r.Version), start)
}

// ParseRules is total.
func ParseRules(body []byte) (Rules, error) {
	c := frame.Read(body)
	r := Rules{c.U32()}
	if r.Version == 0 && !c.Short() {
		return Rules{}, errors.New("the protocol version must not be 0")
	}
	return r, c.Done()
}

// announceRules appends the protocol version of the first record unless the process knows it, and returns the records
// that have this version. The caller holds the server's lock.
func (o *owner) announceRules(buf []byte, records []app.Record) ([]byte, []app.Record) {
	rules := records[0].Rules
	if end := slices.IndexFunc(records, func(r app.Record) bool { return r.Rules != rules }); end >= 0 {
		records = records[:end]
	}
	if o.extended && o.rules != rules {
		buf, o.rules = Rules{uint32(rules)}.Append(buf), rules
	}
	return buf, records
}

var _ app.Ticker = (*Server)(nil)

// TickInterval implements app.Ticker, for the process that attached last.
func (s *Server) TickInterval() time.Duration { return time.Duration(s.tick.Load()) * time.Millisecond }
