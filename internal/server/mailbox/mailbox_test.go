package mailbox

import "testing"

// TestMailbox: offers are refused beyond the limit and after the end; memory is used again.
func TestMailbox(t *testing.T) {
	t.Parallel()
	m := New[int]()
	for i := range 10 {
		if added, open := m.Offer(i, 10, 100); !added || !open {
			t.Fatalf("offer %d: %v, %v", i, added, open)
		}
	}
	if added, open := m.Offer(10, 10, 100); added || !open {
		t.Errorf("offer to a full mailbox: %v, %v", added, open)
	}
	items, weight := m.Take(nil)
	if len(items) != 10 || weight != 100 || items[9] != 9 {
		t.Errorf("took %v, %d", items, weight)
	}
	if _, w := m.Load(); w != 0 {
		t.Errorf("weight %d when empty", w)
	}
	m.Put(3, 1, 2, 3)
	m.Close()
	if added, open := m.Offer(4, 1, 100); added || open {
		t.Errorf("offer to a closed mailbox: %v, %v", added, open)
	}
	if again, _ := m.Take(items); len(again) != 3 {
		t.Errorf("took %v from a closed mailbox, want what was there", again)
	}
	if items[0] != 0 {
		t.Error("memory that was given back still holds items")
	}
	select {
	case <-m.ready:
	default:
		t.Error("no token after put")
	}
}

func TestDefer(t *testing.T) {
	t.Parallel()
	for name, reach := range map[string]func(m *Mailbox[int]){
		"items":             func(m *Mailbox[int]) { m.Offer(0, 1, 1000) },
		"weight":            func(m *Mailbox[int]) { m.OfferAll(nil, 80, 1000) },
		"a lower threshold": func(m *Mailbox[int]) { m.Defer(2, 100) },
		"Put":               func(m *Mailbox[int]) { m.Put(0) },
	} {
		m := New[int]()
		m.Defer(3, 100)
		if m.OfferAll([]int{1, 2}, 20, 1000); len(m.Ready()) != 0 {
			t.Errorf("%s: the receiver is woken below both thresholds", name)
		}
		if reach(m); len(m.Ready()) != 1 {
			t.Errorf("%s: the receiver is not woken", name)
		}
	}
}
