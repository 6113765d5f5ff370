package reconfig

import (
	"github.com/primebft/prime/config"
)

// translatedName is the cluster's name in a translation. The mark must be a setting, because clients drop comments when
// they save a configuration. It is stored in their files, and must never change.
const translatedName = "translated-for-an-older-client"

// newestTranslation is the protocol version of the last release whose clients refuse later versions.
const newestTranslation = 7

// IsTranslation reports whether a client has saved a translation, as 1.8.0 sent it. Its replicas and client settings are correct, but
// its digest is not the cluster's. The name alone does not decide, because an operator may have copied it.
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
