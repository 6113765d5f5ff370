// Package conf is the group for signed configuration documents and the data that replicas exchange about their
// configuration (layer 1). The settings themselves are in the public package config.
//
// Start at reconfig, which defines a reconfiguration, the replicas' votes for it, and the certificate that these form.
// Package succession decides whether the epoch of a reconfiguration has begun.
// Package peerinfo defines a replica's report on its epoch and progress. Package tomlfile reads TOML files with errors
// that name the line. Package forgery warns about settings that let one replica forge updates.
package conf
