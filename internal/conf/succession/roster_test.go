package succession

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// keyedRoster is a roster with the private keys of its members.
type keyedRoster struct {
	Roster
	private []ed25519.PrivateKey
}

func seededKey(name ...any) ed25519.PrivateKey {
	seed := sha256.Sum256(fmt.Append(nil, name...))
	return ed25519.NewKeyFromSeed(seed[:])
}

// firstRoster returns epoch 1. The seeds of its keys are the hashes of r1, r2 and so on.
func firstRoster(f, k int) keyedRoster {
	r := keyedRoster{Roster: Roster{Cluster: sha256.Sum256([]byte("cluster")), Epoch: 1, F: f, K: k, Config: [32]byte{1}}}
	for id := 1; id <= 3*f+2*k+1; id++ {
		key := seededKey("r", id)
		r.private, r.Keys = append(r.private, key), append(r.Keys, key.Public().(ed25519.PublicKey))
	}
	return r
}

// rotate returns the next epoch, in which the member at an index has a new key.
func (r keyedRoster) rotate(i int) keyedRoster {
	r.Epoch++
	r.Kind, r.Config = Rotation, sha256.Sum256(r.Config[:])
	r.private, r.Keys = slices.Clone(r.private), slices.Clone(r.Keys)
	r.private[i] = seededKey("epoch", r.Epoch)
	r.Keys[i] = r.private[i].Public().(ed25519.PublicKey)
	return r
}

func TestNext(t *testing.T) {
	for _, size := range [][2]int{{1, 0}, {1, 1}, {2, 0}} {
		trusted := firstRoster(size[0], size[1])
		next, enough, few := trusted.rotate(3), trusted.private[:trusted.F+1], trusted.private[:trusted.F:trusted.F]
		edited := func(edit func(*Roster)) Roster {
			r := next.Roster
			edit(&r)
			return r
		}
		damaged := next.Sign(enough...)
		damaged.Signatures[0].Value[0]++
		for name, x := range map[string]struct {
			Signed
			valid bool
		}{
			"f+1 members":      {next.Sign(enough...), true},
			"skipped epochs":   {edited(func(r *Roster) { r.Epoch = 99 }).Sign(enough...), true},
			"a later kind":     {edited(func(r *Roster) { r.Kind = 99 }).Sign(enough...), true},
			"f members":        {next.Sign(few...), false},
			"one member twice": {next.Sign(append(few, few[0])...), false},
			"a new member":     {next.Sign(append(few, next.private[3])...), false},
			"a bad signature":  {damaged, false},
			"a smaller f":      {edited(func(r *Roster) { r.F = 0 }).Sign(few...), false},
			"the same epoch":   {edited(func(r *Roster) { r.Epoch = 1 }).Sign(enough...), false},
			"an earlier epoch": {edited(func(r *Roster) { r.Epoch = 0 }).Sign(enough...), false},
			"another cluster":  {edited(func(r *Roster) { r.Cluster[0]++ }).Sign(enough...), false},
		} {
			if got, err := trusted.Next(x.Signed); (err == nil) != x.valid || got.Equal(x.Roster) != x.valid {
				t.Errorf("%v, %s: error %v", size, name, err)
			}
		}
	}
}

// A key counts only for the step that follows a roster in which it is listed.
func TestFollowRetiresKeys(t *testing.T) {
	first := firstRoster(1, 0)
	second := first.rotate(0)
	third, step := second.rotate(2), second.Sign(first.private...)
	if got, err := first.Follow(Chain{step, third.Sign(second.private[:2]...)}); err != nil || !got.Equal(third.Roster) {
		t.Errorf("epoch %d, error %v", got.Epoch, err)
	}
	for _, chain := range []Chain{
		{step, third.Sign(first.private[:2]...)}, {second.Sign(), third.Sign(second.private...)},
	} {
		if _, err := first.Follow(chain); err == nil {
			t.Error("an invalid chain is accepted")
		}
	}
}

func TestAgreed(t *testing.T) {
	for answers, want := range map[string]byte{"a---": 0, "abc-": 0, "ab-b": 'b', "----": 0} {
		got, ok := Agreed(firstRoster(1, 0).Roster, func(id int) (byte, bool) { return answers[id-1], answers[id-1] != '-' })
		if got != want || ok != (want != 0) {
			t.Errorf("%s: %q, %v", answers, got, ok)
		}
	}
}

// rosterVector is the test vector of the specification.
func rosterVector() (trusted Roster, encoded []byte) {
	first := firstRoster(0, 0)
	next := first.rotate(0)
	next.ApplicationVersion, next.Change = 3, sha256.Sum256([]byte("change"))
	return first.Roster, Chain{next.Sign(first.private...)}.Encode()
}

// The encoding never changes, and the signature covers each of its bytes.
func TestRosterEncodingIsFrozen(t *testing.T) {
	trusted, encoded := rosterVector()
	page, err := os.ReadFile("../../../docs/spec/succession.md")
	if !strings.Contains(strings.Join(strings.Fields(string(page)), ""), hex.EncodeToString(encoded)) {
		t.Errorf("the specification (%v) lacks %x", err, encoded)
	}
	accepted := func(b []byte) bool {
		chain, err := ParseChain(b)
		if err == nil {
			_, err = trusted.Follow(chain)
		}
		return err == nil && len(chain) > 0
	}
	if !accepted(encoded) {
		t.Fatal("the vector is refused")
	}
	for i := range encoded {
		changed := bytes.Clone(encoded)
		if changed[i]++; accepted(changed) || accepted(encoded[:i]) {
			t.Errorf("byte %d can be changed or cut off", i)
		}
	}
}

func FuzzRosters(f *testing.F) {
	trusted, encoded := rosterVector()
	chain, _ := ParseChain(encoded)
	f.Add(encoded)
	f.Add(trusted.Encode())
	f.Add(chain.Records())
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := ParseRoster(b); err == nil && !bytes.Equal(r.Encode(), b) {
			t.Error("a roster has two encodings")
		}
		if got, err := ParseChain(b); err == nil && !bytes.Equal(got.Encode(), b) {
			t.Error("a chain has two encodings")
		}
		if got := recordsIn(t, slices.Concat(b, chain.Records()), trusted.Cluster); !got[2].Equal(chain[0].Roster) {
			t.Error("damage hides a later record")
		}
	})
}
