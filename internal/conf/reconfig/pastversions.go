package reconfig

import (
	"fmt"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
)

// PastVersions are the application versions of the epochs that a saved cluster.toml has passed through, oldest first. A
// follower that replays from ordinal 1 needs them. They are comments in that file, so that they are replaced with it
// and earlier releases can read it. There are none as long as every epoch is known to have had version 0.
type PastVersions []versionSpan

type versionSpan struct {
	first, last uint32 // epochs
	version     int
}

// maxSpans bounds the comments. A follower asks the replicas about the epochs that they omit.
const maxSpans = 64

const spanFormat = "# Kept for followers: epochs %d to %d ran application version %d.\n"

// ReadPastVersions returns the versions in a file, or nil unless it is a readable configuration of the cluster.
func ReadPastVersions(file string, cluster [32]byte) PastVersions {
	if saved, err := config.LoadCluster(file); err != nil || saved.ID != cluster {
		return nil
	}
	text, _ := fsutil.Read(file) // the follower reports a version that it needs and lacks
	return readSpans(text)
}

// readSpans ignores a span with a negative version, with which releases 6 to 8 marked an exported file.
func readSpans(text []byte) (past PastVersions) {
	for line := range strings.Lines(string(textfile.Text(text))) {
		if line[0] != '#' {
			continue
		}
		var s versionSpan
		if _, err := fmt.Sscanf(line, spanFormat, &s.first, &s.last, &s.version); err == nil && s.version >= 0 {
			past = append(past, s)
		}
	}
	return past
}

// At returns the version of an epoch before that of start. If no version is on record and start has version 0, the
// cluster is assumed never to have had another.
func (p PastVersions) At(epoch uint32, start *config.Cluster) (version int, known bool) {
	for _, s := range p {
		if s.first <= epoch && epoch <= s.last {
			return s.version, true
		}
	}
	return 0, len(p) == 0 && start.ApplicationVersion == 0
}

// with adds the epoch of a configuration that next replaces. Any epochs between the two stay unknown.
func (p PastVersions) with(old, next *config.Cluster) PastVersions {
	span := versionSpan{old.Epoch, old.Epoch, old.ApplicationVersion}
	switch n := len(p); {
	case n == 0 && span.version == 0 && next.ApplicationVersion == 0 && next.Epoch == old.Epoch+1:
		return nil
	case n == 0 && span.version == 0:
		span.first = 1
	case n > 0 && p[n-1].version == span.version && p[n-1].last+1 == span.first:
		span.first, p = p[n-1].first, p[:n-1]
	}
	return append(p, span)[:min(len(p)+1, maxSpans)]
}

// appendTo adds the versions to the text of a configuration.
func (p PastVersions) appendTo(text []byte) []byte {
	for _, s := range p {
		text = fmt.Appendf(text, spanFormat, s.first, s.last, s.version)
	}
	return text
}
