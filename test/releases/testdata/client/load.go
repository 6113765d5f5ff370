package main

import "github.com/primebft/prime/client"

// The manual of 1.9.0 shows client.Load, which accepts later protocol versions. This file is removed from the sources
// of earlier releases.
func init() {
	configure = func(clusterFile string, keyFiles []string) (client.Config, error) {
		if len(keyFiles) == 0 {
			return fromCluster(clusterFile, nil)
		}
		cfg, err := client.Load(clusterFile, keyFiles[0])
		cfg.ClusterFile = "" // it is the operator's
		return cfg, err
	}
}
