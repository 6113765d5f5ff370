package reconfig

import (
	"cmp"
	"slices"

	"github.com/primebft/prime/config"
)

// Export returns a cluster.toml for a client that supports the given protocol version. Current clients that share the
// file keep it within that version, even if it needs no translation yet.
func Export(c config.Cluster, rules int) []byte {
	text := TranslateCluster(c, rules).Encode()
	if rules > newestTranslation {
		return text
	}
	return appendExportMark(text, rules)
}

// appendExportMark records the protocol version of an export, unless it is 0. The mark is a span of epoch 0, because
// clients of 1.4.0 and 1.5.0 keep nothing else of a file that they replace. Its version is negative, so that they never
// merge it with a real span.
func appendExportMark(text []byte, rules int) []byte {
	if rules == 0 {
		return text
	}
	text = append(text, "# The next line keeps this file readable for older clients. Do not remove it.\n"...)
	return PastVersions{{version: -rules}}.appendTo(text)
}

// sharedRules returns the newest protocol version that the older clients of a file support, or 0 if it has none.
func sharedRules(saved *config.Cluster, exported int) int {
	if saved.Name == translatedName && saved.Rules <= newestTranslation { // also in epoch 1
		return min(max(saved.Rules, config.ReleaseRules), cmp.Or(exported, newestTranslation))
	}
	return exported
}

// encodeShared returns a file that older clients can load. If c has values of a later version, settings that clients
// do not need get their defaults, so that the file still has the current keys.
func encodeShared(file string, c config.Cluster, rules int) ([]byte, error) {
	c = TranslateCluster(c, rules)
	text := c.Encode()
	if _, err := config.ParseCluster(file, text); err == nil {
		return text, nil
	}
	limits := config.DefaultLimits()
	limits.UpdateBytes, limits.RequestBytes = c.Limits.UpdateBytes, max(limits.RequestBytes, c.Limits.UpdateBytes)
	c.Name, c.Limits, c.Replicas = translatedName, limits, slices.Clone(c.Replicas)
	c.Verification, c.Proof, c.Reset = config.VerificationRule, config.ProofList, config.ResetForbidden
	for i := range c.Replicas {
		c.Replicas[i].ShareKey = nil
	}
	text = c.Encode()
	_, err := config.ParseCluster(file, text)
	return text, err
}
