package main

import (
	"crypto/ed25519"
	"slices"
	"testing"
	"time"

	"github.com/hyperledger-labs/SmartBFT/pkg/consensus"
)

// TestSmartBFTVerifies checks that a request needs its client's signature, alone and at each position of a proposal.
func TestSmartBFTVerifies(t *testing.T) {
	s := setup{Engine: smartSecureName, Addresses: make([]string, 2*replicas)}
	r := &smartReplica{smartLinks: &smartLinks{self: 2}, node: new(consensus.Consensus), sessions: smartSessions(s)}
	sign := func(id int, text string) []byte {
		return append([]byte(text), ed25519.Sign(s.clientKeys(id)[0], smartStatement([]byte(text)))...)
	}
	const text = "\x02\x00numberkey=value"
	valid, modified := sign(2, text), sign(2, text)
	modified[smartID]++
	for name, request := range map[string][]byte{
		"valid": valid, "modified": modified, "unsigned": []byte(text), "another client's key": sign(3, text),
		"unknown client": sign(2, "\x02\x01numberkey=value"), "truncated": valid[:1],
	} {
		if _, err := r.VerifyRequest(request); (err == nil) != (name == "valid") {
			t.Errorf("%s: %v", name, err)
		}
		for i := range 4 {
			proposal := r.AssembleProposal(nil, slices.Insert([][]byte{valid, valid, valid}, i, request))
			if _, err := r.VerifyProposal(proposal); (err == nil) != (name == "valid") {
				t.Errorf("%s at position %d: %v", name, i, err)
			}
		}
	}
	if r.clientKeys.Len() != 1 {
		t.Errorf("%d clients have a table; want the one with valid signatures", r.clientKeys.Len())
	}
}

// TestSmartBFTBatches checks that waiting updates share a request until it is full or signed, if the client batches.
func TestSmartBFTBatches(t *testing.T) {
	for batches, want := range map[bool][]int{false: {1, 1, 1, 1, 1}, true: {3, 1, 1}} {
		c := smartClient{key: smartKey(1), batches: batches, waiting: map[uint64]*smartCall{}}
		var got []int
		for _, sizes := range [][]int{{300, 300, 300, maxPayload}, {300}} {
			var calls []*smartCall
			for _, size := range sizes {
				if call, first := c.add(make([]byte, size)); first {
					calls = append(calls, call)
				}
			}
			for _, call := range calls {
				request, updates := c.sign(call), 0
				err := eachSized(request[smartID:len(request)-ed25519.SignatureSize], 0, func([]byte) { updates++ })
				if err != nil {
					t.Fatal(err)
				}
				got = append(got, updates)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("batches %v: requests with %v updates; want %v", batches, got, want)
		}
	}
}

// TestSmartBFTReplies checks that a client waits for f+1 different replicas, and ignores later replies.
func TestSmartBFTReplies(t *testing.T) {
	c := smartClient{quorum: 2, waiting: map[uint64]*smartCall{7: {done: make(chan struct{})}}}
	for _, step := range []struct{ from, waiting int }{{1, 1}, {1, 1}, {3, 0}, {4, 0}} {
		c.countReply(step.from, 7)
		if len(c.waiting) != step.waiting {
			t.Fatalf("%d calls wait after r%d's reply; want %d", len(c.waiting), step.from, step.waiting)
		}
	}
}

// TestBusiestProcess checks that the largest CPU time is divided by the updates of all processes.
func TestBusiestProcess(t *testing.T) {
	r := newRun(part{}, []done{
		{Work: work{CPU: time.Millisecond}, Weighted: 3},
		{Work: work{CPU: 5 * time.Millisecond}, Weighted: 1},
		{Work: work{CPU: 2 * time.Millisecond}},
	}, time.Second, 0)
	if r.CPU != 2000 || r.Busiest != 1250 {
		t.Errorf("%v µs in total and %v µs in the busiest process; want 2000 and 1250", r.CPU, r.Busiest)
	}
}
