package reconfig_test

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
)

func withKey(tb testing.TB, seed byte) (*reconfig.Document, *reconfig.SubmissionKey) {
	tb.Helper()
	d, submission, err := reconfig.NewForced(emergency(cluster(tb, 1, 0)), [32]byte{0xab, seed})
	if err != nil {
		tb.Fatal(err)
	}
	d.Sign(key("alice"))
	return d, submission
}

// The private key never survives parsing, and the public one cannot be removed from a signed change.
func TestSubmissionKeyInFiles(t *testing.T) {
	t.Parallel()
	d, submission := withKey(t, 1)
	file := d.EncodeWithKey(submission)
	read, readKey, err := reconfig.ParseWithKey(file)
	if err != nil || !bytes.Equal(read.Encode(), d.Encode()) || !d.WithCompletion(readKey.Complete()).Completed() {
		t.Fatalf("the file does not read back: %v", err)
	}
	_, other := withKey(t, 2)
	_, _, err = reconfig.ParseWithKey(d.EncodeWithKey(other))
	named(t, "the key of another change", err, "submission_key: ")
	stripped := regexp.MustCompile(`# submission key \w+\\n`).ReplaceAll(d.Encode(), nil)
	_, err = reconfig.ParseSigned(stripped, operators(1, "alice"))
	named(t, "without the public key", err, "signatures[1]: ")
	for _, signature := range [][]byte{other.Complete(), submission.Respond(nil, [32]byte{}), {1}} {
		if d.WithCompletion(signature).Completed() {
			t.Errorf("%x counts as the completion", signature)
		}
	}
}

// A completion is stored with its change or later, and a damaged one can be stored again.
func TestCompletionIsStored(t *testing.T) {
	t.Parallel()
	d, submission := withKey(t, 1)
	dir := t.TempDir()
	store := func(d *reconfig.Document, want bool) {
		t.Helper()
		chain, err := reconfig.OpenChain(dir)
		if err == nil {
			err = chain.Begin(d)
		}
		if err != nil || chain.Served(0)[0].Completed() != want {
			t.Fatalf("error %v; want a completion: %v", err, want)
		}
	}
	for range 2 {
		store(d.WithCompletion(submission.Complete()), true)
		store(d, true)
		if err := os.WriteFile(filepath.Join(dir, "epochs", "2.completion"), []byte("damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
		store(d, false)
	}
}

// FuzzChangeWithKey: a key that is accepted is that of its change.
func FuzzChangeWithKey(f *testing.F) {
	d, submission := withKey(f, 1)
	f.Add(d.EncodeWithKey(submission))
	f.Add(bytes.Replace(d.EncodeWithKey(submission), []byte("# submission key "), []byte("# submission key 00"), 1))
	f.Fuzz(func(t *testing.T, data []byte) {
		if d, submission, err := reconfig.ParseWithKey(data); err != nil {
			brief(t, err)
		} else if submission != nil && !d.WithCompletion(submission.Complete()).Completed() {
			t.Error("the key cannot complete the change")
		}
	})
}
