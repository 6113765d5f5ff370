package node

import "github.com/primebft/prime/internal/apply/delivery"

// Query has the application answer a query once it has come to this replica's mark, and to atLeast. then is called
// once, within about a second, by any goroutine, and must not wait. The mark that it is given is taken now, after the
// query came (docs/adr/0049-followers.md). A replica that has none does not ask its application either: its state may
// be of another epoch, or one that it doubts.
func (n *Node) Query(key [32]byte, atLeast uint64, payload []byte,
	then func(mark uint64, marked bool, a delivery.Answer)) {
	mark, ok := n.Mark()
	if !ok {
		then(0, false, delivery.Answer{Outcome: delivery.NotYet})
		return
	}
	n.deliver.Query(delivery.Query{
		Key: key, From: max(mark, atLeast), Payload: payload, Then: func(a delivery.Answer) { then(mark, true, a) },
	})
}
