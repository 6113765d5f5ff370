package node

import "fmt"

// Overloaded is ErrOverloaded with the limit that was reached, so that no advice can name another one.
type Overloaded struct {
	Setting string // of node.toml, such as queues.deliver_bytes
	Fixed   bool   // the replica keeps the setting of its first start, so raising it does not help
	What    string // what there is too much of
}

// Error says what to do, too.
func (o *Overloaded) Error() string {
	text := "%v: %s; try again later, submit to another replica, or raise %s in node.toml"
	if o.Fixed {
		text = "%v: %s; try again later, or submit to another replica (the limit, %s, was fixed at this replica's " +
			"first start)"
	}
	return fmt.Sprintf(text, ErrOverloaded, o.What, o.Setting)
}

// Unwrap makes errors.Is find ErrOverloaded.
func (o *Overloaded) Unwrap() error { return ErrOverloaded }

// NotIntroduced is the error of an update for which there was no room among those that wait to be introduced.
func (n *Node) NotIntroduced() error {
	return &Overloaded{Setting: "queues.submit_bytes", Fixed: n.durable(),
		What: fmt.Sprintf("the queue of submitted updates has reached its limit of %d bytes", n.intake.limit)}
}

// Crowded is the error of an update that was ordered without effect, because this replica has had too many new clients
// in the last seconds.
func (n *Node) Crowded() error {
	return &Overloaded{Setting: "limits.sessions", Fixed: true,
		What: "too many new clients have arrived at this replica in the last few seconds"}
}

// behind is the error of an update whose result the application could not give soon.
func (n *Node) behind(bytes int) error {
	return &Overloaded{Setting: "queues.deliver_bytes",
		What: fmt.Sprintf("its application is behind by %d bytes of records", bytes)}
}
