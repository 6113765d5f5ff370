// Package fairqueue is how a node of an overlay network shares its links between those whose messages it passes on:
// two engines, as pure state machines without clocks, locks, goroutines or sockets. Their owner passes in the
// time, and every outgoing link pulls one message at a time when it can send one, so that whatever waits does
// so here, where it is fair.
//
// Priority is for messages that are worth something for a moment. Each has one of ten priorities and a time
// after which it is dropped. Sources take turns in bytes, and a priority counts among the messages of one
// source only: whoever calls everything urgent gains nothing over others. What a source sends at the highest
// priority within its contract may go before all else, so that it does not wait behind the large messages of
// others. Each source has room of its own at each link; when that is full the source's least urgent message
// goes, never another's.
//
// Reliable is for messages of which none may be lost, in order, between a source and a destination. Every node
// on their way keeps them until the destination has said that it has them, and sends them again to neighbours
// that do not have them: one correct way is enough, even if it never exists as a whole at one time. Each pair
// has room of its own at each node; when that is full nothing more is taken, back to the source, and nobody
// else is held up.
//
// Transports also use Turns and Contract for their links.
package fairqueue
