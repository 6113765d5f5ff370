package reconfig_test

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestUnauthenticatedResetNoticeIsCheap: anybody may send a notice. One that names a replica or an operator twice is
// refused before any signature is verified, so a notice costs at most one verification for each of them.
func TestUnauthenticatedResetNoticeIsCheap(t *testing.T) {
	t.Parallel()
	cluster := config.Cluster{F: 1, Epoch: 1, Reset: config.ResetAutomatic}
	key := func(id int) ed25519.PrivateKey { return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(id)}, 32)) }
	once := reconfig.Consent(key(8), cluster)
	once.Consent = append(once.Consent, reconfig.Consent(key(9), cluster).Consent...)
	once.Resigned = []reconfig.Resignation{reconfig.Resign(key(1), cluster, 1), reconfig.Resign(key(2), cluster, 2)}
	if n, err := once.Text().Read(); err != nil || len(n.Resigned) != 2 || len(n.Consent) != 2 {
		t.Errorf("a notice of distinct signers: %+v, error %v", n, err)
	}
	replica, operator := once, once
	replica.Resigned = append(replica.Resigned, reconfig.Resign(key(9), cluster, 1))
	operator.Consent = append(operator.Consent, reconfig.Consent(key(8), config.Cluster{}).Consent...)
	for name, twice := range map[string]reconfig.Notice{"a replica": replica, "an operator": operator} {
		if _, err := twice.Text().Read(); err == nil {
			t.Errorf("a notice that names %s twice is accepted", name)
		}
		if _, err := twice.Text().ReadAnswer(); err != nil {
			t.Errorf("an answer that names %s twice: %v", name, err)
		}
	}
}
