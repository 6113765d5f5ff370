package host

import (
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// shares is who has made the log as long as it is, by who brought the messages in it, so that no f replicas can fill
// it: the rates limit how fast a peer can change the state, but not for how long.
//
// Once the log is half full, a peer that has brought more than its share since the beginning of what is still needed is
// not listened to, until the log is shortened. f shares are less than the half that such a peer could fill before.
type shares struct {
	most   int64                    // a peer's share in bytes; 0: no limit
	total  [group.MaxReplicas]int64 // bytes of messages that each peer has brought
	before [group.MaxReplicas]int64 // of these, what is before the image that the log begins with
	said   group.Set                // people have been told of these
}

// share is how many bytes of a log of so many each peer may fill.
func share(limit int64, f int) int64 { return limit / int64(2*(f+1)) }

func (s *shares) add(by group.ID, bytes int) { s.total[by.Index()] += int64(bytes) }

// over reports whether a peer has brought more than its share.
func (s *shares) over(by group.ID) bool {
	i := by.Index()
	return s.most > 0 && s.total[i]-s.before[i] > s.most
}

// refuses reports whether a message that a peer brings is not to be given to the core, because the log has no room for
// more of it.
func (j *journal) refuses(by group.ID, out *Output) bool {
	if j == nil || j.shares.most == 0 || j.length+int64(j.bytes) <= j.log.MaxBytes/2 || !j.shares.over(by) {
		return false
	}
	if !j.shares.said.Has(by) {
		j.shares.said = j.shares.said.With(by)
		out.OverQuota = out.OverQuota.With(by)
	}
	return true
}

// remembers counts what was brought before this start. By whom is not known any more, so its signer stands for that.
func (j *journal) remembers(env *wire.Envelope) {
	j.shares.add(env.Sender, inputOverhead+len(env.Raw))
	j.images.since += int64(len(env.Raw))
}
