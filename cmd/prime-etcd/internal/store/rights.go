package store

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// RightsChanged returns a channel that is closed after the next change of users, roles or the authentication setting,
// before any later request executes. A new View may have other rights too, which only View.Replaced reports.
func (s *Store) RightsChanged() <-chan struct{} { return *s.rights.Load() }

// NotifyRights closes the channels that RightsChanged has returned. Any goroutine may call it.
func (s *Store) NotifyRights() {
	next := make(chan struct{})
	if old := s.rights.Swap(&next); old != nil {
		close(*old)
	}
}

// authState changes whenever rights do. etcd's revision alone does not count the enabling of authentication.
type authState struct {
	enabled  bool
	revision uint64
}

func (s *Store) authState() authState {
	v := s.View()
	return authState{v.Auth.IsAuthEnabled(), v.Auth.Revision()}
}

// noteAuthChange follows each etcd request.
func (s *Store) noteAuthChange(before authState) {
	after := s.authState()
	if before.enabled && !after.enabled && s.CurrentVersion() >= 2 {
		s.authDisabled.Add(1)
	}
	if after != before {
		s.NotifyRights()
	}
}

// Stamp binds a token to a user's password. The password's hash has a salt, so the stamp changes whenever the password
// is set, and when the user is deleted and added again. From version 2 on, it also changes when authentication is
// disabled.
func (v *View) Stamp(user string) [32]byte {
	stamp := sha256.Sum256(v.Password(user))
	if n := v.store.authDisabled.Load(); n > 0 { // tokens of version 1 stay valid at the switch
		return sha256.Sum256(slices.Concat(stamp[:], binary.BigEndian.AppendUint64(nil, uint64(n))))
	}
	return stamp
}
