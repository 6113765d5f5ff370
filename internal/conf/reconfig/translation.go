package reconfig

import "github.com/primebft/prime/config"

// translatedName marks a translation: a configuration that releases 6 to 8 rewrote for an earlier protocol version, in
// prime config export or for an old client. Clients have saved such files, so the name must never change.
const translatedName = "translated-for-an-older-client"

// newestTranslation is the highest protocol version in a translation.
const newestTranslation = 7

// IsTranslation reports whether c is a translation that the original can replace. Its replicas and client settings are
// correct, but its digest is not the cluster's. The name alone does not decide, because an operator may have copied it.
func IsTranslation(c *config.Cluster) bool {
	return c.Name == translatedName && c.Epoch > 1 && c.Rules <= newestTranslation
}

// LastOriginal returns the epoch after which the holder of c should request reconfigurations: that of c, or the one
// before if c is a translation, so that the first answer replaces it.
func LastOriginal(c *config.Cluster) uint32 {
	if IsTranslation(c) {
		return c.Epoch - 1
	}
	return c.Epoch
}
