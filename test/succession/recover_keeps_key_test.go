package succession

import (
	"crypto/ed25519"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
)

// prime recover evicts an intruder by giving the replica a session key that the intruder has not seen. So it must not
// use a key that was in the data directory before, such as that of a rotation which the intruder has prepared.
func TestRecoveryUsesNoKeyFromBefore(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		c.Kill(2)
		cfg := c.load(2)
		c.must(prime.Forget(cfg, "")) // the intruder leaves renewal.json and session-2.key, and copies the key
		copied, err := config.ReadKeys(c.Dir(2))
		c.must(err)

		c.must(prime.Forget(cfg, "cleaned after an intrusion"))
		c.Restart(2)
		c.Wait("a new key", func() bool { return c.Replica(2).Status().Epoch > 1 })
		c.WaitConverged()
		now, _ := c.Config().Replica(2)
		for name, p := range copied {
			if p.Key != nil && now.PublicKey.Equal(p.Key.Public().(ed25519.PublicKey)) {
				t.Errorf("after prime recover, the cluster has certified %s from before the cleaning", name)
			}
		}
	})
}
