package config

import "errors"

// FrontendKeyFile is the private key in the directory of a prime-etcd frontend.
const FrontendKeyFile = "front.key"

// CheckEtcd reports the settings with which a cluster cannot run prime-etcd, because a compromised replica could write
// to the store. Each error is a Problem of the given file.
func (c Cluster) CheckEtcd(file string) error {
	var faults []error
	need := func(holds bool, field, what, remedy string) {
		if !holds {
			faults = append(faults, &Problem{File: file, Field: field, What: what, Remedy: remedy})
		}
	}
	need(c.Auth == AuthClient, "auth", "any replica could invent requests", `set it to "client"`)
	need(c.NoReplicaUpdates, "replicas_submit", "any replica could write under its own key", "set it to false")
	need(!c.AnyClient, "clients", "any key could write as root", "list the keys of the frontends")
	need(c.Reset == ResetForbidden, "reset", "a replica could replay old requests after a reset",
		`set it to "forbidden"`)
	return errors.Join(faults...)
}
