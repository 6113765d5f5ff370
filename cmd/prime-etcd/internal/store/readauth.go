package store

import (
	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/server/v3/auth"
)

// directChecks is the number of permission checks of one read that go to etcd's code without preparation.
const directChecks = 8

// ReadAuth returns v.Auth for the permission checks of one user in one transaction, at a frontend. Each of etcd's
// checks decodes the user with all role names, and the check of a range may visit each permission. After a few checks,
// this merges the user's permissions once, so that the cost is not operations times permissions.
func (v *View) ReadAuth() auth.AuthStore { return &readAuth{AuthStore: v.Auth, view: v} }

type readAuth struct {
	auth.AuthStore
	view     *View
	direct   int              // checks that etcd's code has permitted
	readable *userPermissions // its intervals are those that the user may read
}

// IsRangePermitted leaves each refusal to etcd's code.
func (a *readAuth) IsRangePermitted(who *auth.AuthInfo, key, end []byte) error {
	if a.direct >= directChecks {
		if a.readable == nil {
			a.readable = &userPermissions{intervals: []interval{{}}} // all keys
			if a.IsAdminPermitted(who) != nil {
				a.readable, _ = a.view.loadPermissions(who.Username, authpb.Permission_READ)
			}
		}
		around, ok := a.readable.around(string(key))
		if ok && (around.end == "" || len(end) == 0 || !openEnded(end) && string(end) <= around.end) {
			return nil
		}
	}
	err := a.AuthStore.IsRangePermitted(who, key, end)
	if err == nil {
		a.direct++
	}
	return err
}
