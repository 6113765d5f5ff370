package replica

import "github.com/primebft/prime/config"

// What a replica does when a change of its cluster gives it other addresses: it listens there from the next epoch on.
// It listens at the former ones, too, until it moves again or ends. Clients, and replicas that were away, know only
// those, and ask there for the change.

// move is one of a replica's sockets that has to listen elsewhere.
type move struct {
	whom   string // listens there: peers or clients
	to     string
	socket *sharedListener
	opened *sharedListener // at the new address
	err    error
}

// moveListeners listens at the addresses of the next epoch. No lease may be open. If that fails, the replica keeps its
// former address: its machine may get the new one later, or operators may move its data directory.
func (o *opening) moveListeners(cfg config.Config) {
	moves, failed := o.moves(cfg), false
	for _, m := range moves {
		m.opened, m.err = openShared(m.to, m.socket.admits)
		failed = failed || m.err != nil
	}
	// A socket of its own may be in the way: its ports exchange their addresses, or a new name means the same address.
	if failed {
		for _, l := range []*sharedListener{o.peers, o.clients} {
			if l != nil && l.address != "" {
				_ = l.release()
			}
		}
	}
	for _, m := range moves {
		if m.err != nil {
			m.opened, m.err = openShared(m.to, m.socket.admits)
		}
		if m.err != nil {
			o.Log.Warn("cannot listen on the new address, so the replica keeps the previous one: restart it when its machine "+
				"has the new address, or move its data directory to the machine that has it",
				"for", m.whom, "new", m.to, "former", m.socket.address, "error", m.err)
			continue
		}
		o.Log.Info("listening on a new address", "for", m.whom, "new", m.to, "former", m.socket.address)
		m.finish()
	}
	o.checkListeners(cfg)
}

// moves are the sockets that are not where a configuration has them.
func (o *opening) moves(cfg config.Config) (all []*move) {
	peers, clients := cfg.Listen()
	for _, m := range []*move{
		{whom: "peers", to: peers, socket: o.peers},
		{whom: "clients", to: clients, socket: o.clients},
	} {
		if m.socket != nil && m.socket.address != "" && m.socket.address != m.to {
			all = append(all, m)
		}
	}
	return all
}

// finish puts the new socket in the place of the former one, which stays beside it unless it had to be closed.
func (m *move) finish() {
	former := *m.socket
	if former.former != nil {
		_ = former.former.release()
		former.former = nil
	}
	*m.socket = *m.opened
	if !former.gone {
		m.socket.former = &former
	}
}
