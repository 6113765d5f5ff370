// Package admission lets a replica accept only the updates that will finish in time. The others wait in a fair queue,
// where they can still be refused or dropped.
//
// The package has two parts. The controller decides how much work may be in flight. It has no lock, clock or callback:
// it takes the time and the measurements, and returns a limit and its reason. The Queue, which all entry points share,
// has the lock, reads the clock and collects the measurements. It admits entries in a fair order up to that limit.
//
// # Terms
//
// A batch is in flight from its admission until the application has finished it. A load counts updates and bytes, and
// both must be below a limit. The target is the time within which a batch should finish; a batch that takes longer is
// late. The window is the load that finishes within the target. It is reduced while its updates or its bytes are
// below those of initialWindow.
//
// # The limit
//
// controller.decide returns the first of these limits that has space, or else the window's:
//
//	windowOpen    the window, without the places that the queue holds for refused callers
//	assuredLoad   the published load, for the time that ordering currently takes, unless this rule is suspended
//	fairShare     this replica's part of an application that another origin floods
//	windowFull    no space: the window is used up
//	windowClosed  no space: a batch has been in flight for twice the target; the window keeps its size
//
// A batch that finishes within the target can enlarge the window. The window shrinks in three cases:
//
//   - A batch finishes late (window.adapt). The new size follows from the load at that batch's admission, so it can
//     also be larger than a window that has shrunk since. Only this case can leave the window reduced.
//   - The application would need more than twice the target for a full window (window.limitByCost).
//   - Most of the window was unused for a whole period (window.decay).
//
// # The end of an overload
//
// The controller remembers when it last saw each of three signs: a wait of 250 ms in the queue, pressure on the window,
// and a misfit, which is an assured load that the cluster does not carry. Each sign passes through the same phases:
//
//	acute       seen in the last 3 s
//	recovering  seen in the last 30 s; callers may only be backing off or trying other replicas
//	over        not seen for 30 s
//
// An overload has four effects, which begin and end independently. overload.go has their conditions:
//
//	Status reports it                     until long waits are no longer acute
//	the assured load is suspended         until neither the misfit nor long waits are acute, or the misfit is over
//	a reduced window grows only by adapt  until the pressure is over; it then returns to initialWindow
//	longer round trips are distrusted     until long waits are over (trips.go has the exceptions)
//
// # Invariants
//
//   - Only controller.observe, decide and expire change a running controller. The same calls give the same limits.
//   - The window is never below minWindow, so a replica with nothing in flight always admits a batch.
//   - A batch is admitted whole if the load in flight is below the limit, so the last batch may exceed the limit.
//   - Held places reduce only the window, because the latency bound depends on the assured load.
//   - The reserve for light callers, Queue.Expedite and retries after the verdict Later are exempt from the limit.
//   - Entries of one lane are submitted in order, except by Queue.Expedite. Queue.turn is locked before Queue.mu.
//
// # Where to start
//
// Read controller.go, window.go and overload.go, and then assured.go and trips.go. measure.go connects the controller
// to the Queue. For the path of an entry, read Queue.Push, Queue.Run (dispatch.go) and fair.go.
//
// docs/spec/admission.md explains the rules, and names the test that needs each of them.
package admission
