package fairqueue

// quantum is how many bytes an account may send in its turn.
const quantum = 1500

// Cost is how many bytes a frame is charged beside its own bytes: about the memory of its slot, which is also
// about what framing and encryption add on the wire. It makes a flood of tiny frames as expensive as it is.
const Cost = 32

// none ends a chain of indexes.
const none = -1

// Turns says whose turn it is to send: deficit round robin in bytes between accounts (Shreedhar and Varghese,
// SIGCOMM 1995). An account that becomes active goes to a short list that is served first (RFC 8290 section
// 4.2), as Spines' urgent queue does.
type Turns struct {
	accounts []account
	fresh    round // became active and have not used up their first turn
	old      round
}

// account is one that takes turns.
type account struct {
	deficit int   // bytes it may still send in this turn; below zero it has borrowed
	next    int32 // the account after it in its round
	listed  bool  // it is in one of the rounds
	waits   bool  // it has something to send
}

// round is a chain of accounts that take turns.
type round struct{ head, tail int32 }

// NewTurns returns the turns of accounts 0 to n-1, none of which has anything to send.
func NewTurns(n int) Turns {
	return Turns{accounts: make([]account, n), fresh: round{none, none}, old: round{none, none}}
}

// Join says that an account has something to send.
func (t *Turns) Join(i int) {
	a := &t.accounts[i]
	a.waits = true
	if !a.listed {
		a.deficit, a.listed = quantum, true
		t.append(&t.fresh, int32(i))
	}
}

// Leave says that an account has nothing to send.
func (t *Turns) Leave(i int) { t.accounts[i].waits = false }

// Next is the account whose turn it is; one at least must have something to send. An account that borrowed to
// send a large frame waits until its turns have paid for it, even if it has nothing to send in the meantime.
func (t *Turns) Next() int {
	for {
		r := &t.fresh
		if r.head == none {
			r = &t.old
		}
		i := r.head
		a := &t.accounts[i]
		switch {
		case a.deficit <= 0:
			a.deficit += quantum
			t.remove(r)
			t.append(&t.old, i)
		case a.waits:
			return int(i)
		case r == &t.fresh && t.old.head != none:
			// It may not come back as a fresh account at once: that would starve the old ones.
			t.remove(r)
			t.append(&t.old, i)
		default:
			t.remove(r)
			a.listed = false
		}
	}
}

// Charge says that an account has sent so many bytes, in its turn or out of it.
func (t *Turns) Charge(i, bytes int) { t.accounts[i].deficit -= bytes }

// Forgive ends all turns: nobody waits, so nobody was kept waiting by what others borrowed.
func (t *Turns) Forgive() {
	for _, r := range [...]*round{&t.fresh, &t.old} {
		for r.head != none {
			t.accounts[r.head].listed = false
			t.remove(r)
		}
	}
}

func (t *Turns) append(r *round, i int32) {
	t.accounts[i].next = none
	if r.head == none {
		r.head = i
	} else {
		t.accounts[r.tail].next = i
	}
	r.tail = i
}

func (t *Turns) remove(r *round) {
	if r.head = t.accounts[r.head].next; r.head == none {
		r.tail = none
	}
}
