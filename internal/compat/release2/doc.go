// Package release2 replays the write-ahead logs of release 2, which record inputs and not decisions. It runs in no
// cluster. Its frozen core is below, in packages with their released names, and its behaviour never changes. The Save
// methods write its state as sections of version 1.
//
// Package release1 uses the same core and adapter, so those do run in clusters with protocol version 1.
//
// No later release needs a frozen core: their logs record decisions.
package release2
