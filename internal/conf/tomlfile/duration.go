package tomlfile

import (
	"fmt"
	"time"
)

// Duration is a time.Duration as files write it: "50ms".
type Duration time.Duration

// Value is d without its way of being read.
func (d Duration) Value() time.Duration { return time.Duration(d) }

// UnmarshalTOML implements toml.Unmarshaler.
func (d *Duration) UnmarshalTOML(v any) error {
	text, _ := v.(string)
	got, err := time.ParseDuration(text)
	if err != nil {
		return fmt.Errorf(`%.40q is not a duration; write one like "500us", "50ms" or "5s"`, fmt.Sprint(v))
	}
	*d = Duration(got)
	return nil
}
