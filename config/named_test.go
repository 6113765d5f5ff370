package config

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

// TestNamedBytes: a cluster that does not set limits.named_bytes has the file and digest of earlier programs. One that
// does has another digest, and needs rules that know offers.
func TestNamedBytes(t *testing.T) {
	t.Parallel()
	c := running(t, 1, 0)
	c.Rules = 3
	const before = "fc36eea08cb12f9bc42cfdde3bc52b0d0521df354a7e97acff0de4409d8605cb" // by a program without the setting
	if got := fmt.Sprintf("%x", c.Digest()); got != before {
		t.Errorf("the digest of a cluster under rules 3 has become %s", got)
	}
	c.Rules = 4
	without := c.Digest()
	if file := c.Encode(); bytes.Contains(file, []byte("named_bytes =")) {
		t.Errorf("the setting is written although it is 0:\n%s", file)
	}
	c.Limits.NamedBytes = 4096
	again, err := ParseCluster("cluster.toml", c.Encode())
	if err != nil || again.Limits.NamedBytes != 4096 || again.Digest() != c.Digest() || c.Digest() == without {
		t.Errorf("%v; read as %d; same digest as without: %v", err, again.Limits.NamedBytes, c.Digest() == without)
	}
	for _, x := range []struct {
		rules, bytes int
		valid        bool
	}{{1, 1, false}, {3, 1, false}, {3, 0, true}, {4, 1, true}, {5, 1 << 18, true}, {5, 1<<18 + 1, false}} {
		c.Rules, c.Limits.NamedBytes = x.rules, x.bytes
		err := c.Validate()
		if (err == nil) != x.valid || err != nil && !strings.Contains(err.Error(), "named_bytes") {
			t.Errorf("%d bytes under rules %d: %v", x.bytes, x.rules, err)
		}
	}
}
