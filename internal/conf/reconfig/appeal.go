package reconfig

import (
	"crypto/ed25519"

	"github.com/primebft/prime/config"
)

const domainAppeal = "prime-appeal-v1\x00"

// Appeal is an operator's word to the survivors of an epoch that too many replicas are lost. It lets them make a
// checkpoint, and leave an epoch that has ended once its quorum is gone. Repeating it has no further effect.
type Appeal struct {
	Operator  ed25519.PublicKey
	Signature []byte
}

func appealStatement(running config.Cluster) []byte {
	digest := running.Digest()
	return append(append([]byte(domainAppeal), running.ID[:]...), digest[:]...)
}

// NewAppeal is that of an operator whose key is given.
func NewAppeal(key ed25519.PrivateKey, running config.Cluster) Appeal {
	return Appeal{key.Public().(ed25519.PublicKey), ed25519.Sign(key, appealStatement(running))}
}

// Check demands that an operator of the running epoch has signed it.
func (a Appeal) Check(running config.Cluster, operators Operators) error {
	if operators.index(a.Operator) < 0 || !ed25519.Verify(a.Operator, appealStatement(running), a.Signature) {
		return fault("operator", "use the key of an operator that the replicas' "+OperatorsFile+" lists",
			"the request for a checkpoint of epoch %d is not signed by an operator of this cluster", running.Epoch)
	}
	return nil
}
