package delivery

import (
	"encoding/hex"
	"encoding/json"

	"github.com/primebft/prime/app"
)

// text is a record as scripts see it: a line of prime watch --json.
type text struct {
	Epoch   uint32 `json:"epoch"`
	Ordinal uint64 `json:"ordinal"`
	Index   uint32 `json:"index"`
	Total   uint32 `json:"total"`
	Origin  int    `json:"origin"` // 0 for a no-op
	Client  string `json:"client"` // hex
	Seq     uint64 `json:"seq"`
	Time    int64  `json:"time"`    // ordered time, Unix nanoseconds
	Payload []byte `json:"payload"` // base64
}

// AppendText appends a record as a line of JSON.
func AppendText(b []byte, r *app.Record) []byte {
	payload := r.Payload
	if payload == nil {
		payload = []byte{} // "" and not null
	}
	line, err := json.Marshal(text{r.Epoch, r.Ordinal, r.Index, r.Total, r.Origin, hex.EncodeToString(r.Client[:]), r.Seq,
		r.Time, payload})
	if err != nil {
		panic(err) // every record has one
	}
	return append(append(b, line...), '\n')
}

// After is the updates of all records that are held and come after an ordinal, and whether none is missing between.
func (r *Records) After(ordinal uint64) (updates []app.Record, all bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	oldest := r.oldest()
	for _, e := range r.entries[r.head:] {
		for i := range e.records {
			if u := &e.records[i]; u.Ordinal > ordinal && u.Update() {
				updates = append(updates, *u)
			}
		}
	}
	return updates, oldest <= ordinal+1
}
