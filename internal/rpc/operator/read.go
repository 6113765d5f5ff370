package operator

import (
	"bufio"
	"context"
	"errors"
	"net"

	"github.com/primebft/prime/config"
)

// A reader begins with the question "read", which names its configuration. If the replica admits it, the connection
// speaks the protocol of package reader from then on, and the reader speaks first.

const askRead = "read"

// Admission is what a replica answers to a reader.
type Admission struct {
	Epoch   uint32 `json:"epoch"`             // that runs
	Refused string `json:"refused,omitempty"` // why, for people; empty: the reader is admitted
	Denied  bool   `json:"denied,omitempty"`  // … because its key is no reader in its own epoch
	Leaves  bool   `json:"leaves,omitempty"`  // the reader's session will end with Leave, and the connection stay open
}

// Readers is a Member that serves readers.
type Readers interface {
	// Admit judges a reader that has the configuration with this digest. If it is admitted, serve is called once, and
	// returns when the connection has ended.
	Admit(conn net.Conn, config [32]byte) (a Admission, serve func(*bufio.Reader))
}

// admit answers the question of a reader.
func (c *conversation) admit(q *question, a *answer) error {
	readers, ok := c.member.(Readers)
	if a.Unknown = !ok; !ok || q.Digest == nil {
		return errors.New("this replica serves no readers, or the request lacks a configuration digest")
	}
	var admission Admission
	admission, c.reader = readers.Admit(c.conn, *q.Digest)
	a.Admission = &admission
	return nil
}

// Read asks to be admitted as a reader. If it is, c is of no use any more: the connection is the caller's.
func (c *Conn) Read(ctx context.Context, config [32]byte) (Admission, net.Conn, *bufio.Reader, error) {
	digest := Digest(config)
	a, err := c.ask(ctx, &question{Ask: askRead, Digest: &digest}, smallFrame)
	switch {
	case err != nil:
		return Admission{}, nil, nil, err
	case a.Admission == nil:
		return Admission{}, nil, nil, errNoAnswer
	}
	a.Admission.Refused = printable(a.Admission.Refused)
	return *a.Admission, c.conn, c.in, nil
}

// Address is where this replica asks another one. Whoever is none, nil, asks at its port for clients.
func (who *Asker) Address(r config.Replica) Address {
	a := Address{Clients: r.ClientAddress, PublicKey: r.PublicKey}
	if who != nil {
		a.links, a.asker = r.PeerAddress, who
	}
	return a
}
