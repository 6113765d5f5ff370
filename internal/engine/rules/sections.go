package rules

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/compat/image"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Facts is what a log begins with that has what the core decided. The numbers below it were those of programs, whose
// cores have to decide again.
const Facts = 13

// saver is a core whose memory can be written down for another program.
type saver interface{ Save(*section.Writer) }

// unsaidVersion of the section of messages that may not have left.
const unsaidVersion = 1

// takeSections is Rules.Take where logs have facts.
func takeSections(k *Kept, header wire.Header) (*image.Image, error) {
	c, ok := k.Core.(*core.Replica)
	if !ok {
		return nil, errOther(k)
	}
	w := section.NewWriter(header, 4096, 1<<20)
	c.Save(w)
	w.Begin(section.Unsaid, unsaidVersion)
	w.Uint(uint64(k.Last))
	w.Count(len(k.Unsaid))
	for _, u := range k.Unsaid {
		w.Uint(u.Behind)
		w.Uint(uint64(u.Class))
		w.Envelope(u.Message)
	}
	w.End()
	return image.OfSections(w.Written()), nil
}

// readSections is Rules.Read where logs have facts.
func readSections(b []byte, limits wire.Limits, cfg core.Config) (*Kept, error) {
	written, messages, err := image.Sections(b, limits)
	if err != nil {
		return nil, err
	}
	from, err := section.Parse(written, messages, cfg.Group.N())
	if err != nil {
		return nil, err
	}
	r, err := from.Of(section.Unsaid, unsaidVersion)
	if err != nil {
		return nil, err
	}
	k := &Kept{Last: clock.Instant(r.Uint())}
	r.Check(k.Last >= 0 && k.Last < clock.Never/2)
	for range r.Count(3) {
		u := Unsaid{Behind: r.Uint(), Class: wire.Class(r.Uint()), Message: r.Envelope(), To: cfg.Group.All()}
		r.Check(u.Message != nil && u.Message.Sender == cfg.Self)
		k.Unsaid = append(k.Unsaid, u)
	}
	if err := r.Done(); err != nil {
		return nil, err
	}
	c, err := core.Load(cfg, k.Last, from)
	if err != nil {
		return nil, err
	}
	for i := range k.Unsaid { // shares of threshold signatures do not travel in what is made of them
		if m := k.Unsaid[i].Message; m.Kind == wire.KindReplay {
			again := *m
			again.Msg = c.Again(m.Msg.(*wire.Replay))
			k.Unsaid[i].Message = &again
		}
	}
	k.Core = c
	return k, nil
}

// Begin makes a core of today that remembers what another one does, and nothing that only served efficiency. So every
// start goes on in the same way, whichever program the core before was of.
func Begin(c Core, cfg core.Config, header wire.Header, now clock.Instant) (Core, error) {
	s, ok := c.(saver)
	if !ok {
		return nil, fmt.Errorf("a %T cannot be taken over", c)
	}
	w := section.NewWriter(header, 4096, 1<<16)
	s.Save(w)
	written, messages := w.Written()
	from, err := section.Parse(written, messages, cfg.Group.N())
	if err != nil {
		return nil, err
	}
	return made(core.Load(cfg, now, from))
}

// sameSections is Rules.Same where logs have facts.
func sameSections(a, b Core) error {
	var written [2][]byte
	var messages [2][]*wire.Envelope
	for i, c := range [...]Core{a, b} {
		s, ok := c.(saver)
		if !ok {
			return fmt.Errorf("a %T is not a core of these rules", c)
		}
		w := section.NewWriter(wire.Header{Sender: group.FromIndex(0)}, 1024, 1<<16)
		w.ByContent()
		s.Save(w)
		written[i], messages[i] = w.Written()
	}
	if err := section.Compare(written[0], written[1]); err != nil {
		return err
	}
	for i, m := range messages[0] {
		if i >= len(messages[1]) || !bytes.Equal(m.Content, messages[1][i].Content) ||
			(m.Raw == nil) != (messages[1][i].Raw == nil) {
			return fmt.Errorf("message %d is a %s of %s, signed %v, once only", i, m.Kind, m.Sender, m.Raw != nil)
		}
	}
	if len(messages[0]) != len(messages[1]) {
		return errors.New("one has more messages")
	}
	return nil
}
