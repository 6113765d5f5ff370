package delivery

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/transfer"
)

// TestTrustSurvives: wherever the power fails, a state is not restored once it is remembered that others contradicted
// it, and contradictions of what has been replaced mean nothing. The second contradiction keeps the replica down, or
// is followed by a third that does.
func TestTrustSurvives(t *testing.T) {
	t.Parallel()
	power := errors.New("no power")
	for writes := range 8 {
		dir, left, down := t.TempDir(), writes, false
		write := func(name string, text []byte) error {
			if left--; left == -1 {
				return power
			}
			return os.WriteFile(filepath.Join(dir, name), text, 0o600)
		}
		for newest := uint64(100); newest < 600 && !down; newest += 100 {
			text, _ := os.ReadFile(filepath.Join(dir, TrustFile))
			remembered := strings.Contains(string(text), `"contradicted"`)
			trust, err := OpenTrust(dir, write)
			if down = errors.Is(err, ErrDiffers); down {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			if err := trust.Begin(newest); remembered && !trust.Wrong(newest) {
				t.Fatalf("power for %d writes: the state as of %d is restored", writes, newest)
			} else if err != nil {
				continue // it does not start
			}
			if news, _, _ := trust.Contradicted(&effect.Divergence{Ordinal: newest}, "test"); remembered && news {
				t.Fatalf("power for %d writes: it is news that %d was wrong", writes, newest)
			}
			_, _, _ = trust.Contradicted(&effect.Divergence{Ordinal: newest + 50}, "test") // the power may fail
		}
		if !down {
			t.Fatalf("power for %d writes: the replica starts again and again", writes)
		}
	}
}

// TestTrustReturns: others that agree with a state which was made since make the next contradiction a first one again.
func TestTrustReturns(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	open := func() *Trust {
		t.Helper()
		trust, err := OpenTrust(dir, func(name string, text []byte) error {
			return os.WriteFile(filepath.Join(dir, name), text, 0o600)
		})
		if err == nil {
			err = trust.Begin(300)
		}
		if err != nil {
			t.Fatal(err)
		}
		return trust
	}
	again := func(trust *Trust, ordinal uint64) bool {
		t.Helper()
		news, again, err := trust.Contradicted(&effect.Divergence{Ordinal: ordinal}, "test")
		if !news || err != nil {
			t.Fatal(news, err)
		}
		return again
	}
	if trust := open(); trust.Wrong(1) || again(trust, 300) {
		t.Fatal("there was nothing before")
	}
	trust, agreed := open(), transfer.Target{Ordinal: 400, Digest: wire.Digest{4}}
	for _, err := range []error{
		trust.Stable(agreed), // before it is made
		trust.Made(agreed),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if trust = open(); !trust.Wrong(300) || trust.Wrong(400) || again(trust, 500) {
		t.Fatal("it is not a first one")
	}
	if !again(open(), 600) {
		t.Fatal("it is a first one")
	}
	if _, err := OpenTrust(dir, nil); !errors.Is(err, ErrDiffers) {
		t.Fatal(err)
	}
}
