package inject

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/primebft/prime/internal/lab/scenario"
	"github.com/primebft/prime/internal/lab/transport/emulate"
	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
)

// links are the emulated links of a replica or node that prime lab pulls the strings of. A change holds until it
// is taken back, also when the transport below is made anew in between.
type links struct {
	mu      sync.Mutex
	below   *emulate.Transport // nil: no links are emulated
	first   map[int]wan.Link   // what links were before they were changed
	changed map[int]wan.Link   // and what they are since then
}

// use says which transport has the links now.
func (p *links) use(below *emulate.Transport) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.below = below
	for id, link := range p.changed {
		_ = p.change(id, func(l *wan.Link) { *l = link }) // an error: there is no such link any more
	}
}

// carryOut changes links as a command says, or makes them what they were; mine is false if it is about something else.
func (p *links) carryOut(c scenario.Command) (mine bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch c.Verb {
	case scenario.Link:
		return true, p.set(c.Rest)
	case scenario.Heal:
		return true, p.heal()
	}
	return false, nil
}

// set changes the links that a text names, for example "2,3 loss=0.1". The caller holds mu.
func (p *links) set(text string) error {
	to, settings, _ := strings.Cut(text, " ")
	change, err := scenario.ParseSettings(settings)
	if err != nil {
		return err
	}
	for _, word := range strings.Split(to, ",") {
		id, err := strconv.Atoi(word)
		if err != nil {
			return fmt.Errorf("%q is not the ID of a replica or node", word)
		}
		if err := p.change(id, change); err != nil {
			return err
		}
	}
	return nil
}

// heal makes all links what they were. The caller holds mu.
func (p *links) heal() error {
	for id, link := range p.first {
		if err := p.change(id, func(l *wan.Link) { *l = link }); err != nil {
			return err
		}
	}
	clear(p.changed)
	return nil
}

// change changes the link to a peer. The caller holds mu.
func (p *links) change(to int, change func(*wan.Link)) error {
	if p.below == nil {
		return errors.New("no links are emulated")
	}
	return p.below.Change(0, to, func(l *wan.Link) {
		if p.first == nil {
			p.first, p.changed = map[int]wan.Link{}, map[int]wan.Link{}
		}
		if _, known := p.first[to]; !known {
			p.first[to] = *l
		}
		change(l)
		p.changed[to] = *l
	})
}
