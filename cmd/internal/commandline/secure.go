package commandline

import (
	"errors"

	"github.com/alecthomas/kong"
)

// CheckSecure refuses --secure together with an explicit --auth replica, which is also that flag's default.
func CheckSecure(line *kong.Context, secure bool, auth string) error {
	for _, p := range line.Path {
		if secure && auth == "replica" && p.Flag != nil && p.Flag.Name == "auth" {
			return errors.New("--secure: requires that clients sign their updates; omit --auth replica")
		}
	}
	return nil
}
