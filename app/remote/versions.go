package remote

import (
	"fmt"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/rpc/appsocket"
)

// act tells the application as which version of itself it has to act.
func (s *session) act(body []byte) error {
	r, err := appsocket.ParseRole(body)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	a, ok := s.app.(app.Versioned)
	if !ok {
		return fmt.Errorf("%w: version %d", ErrVersion, r.Version)
	}
	if err := a.Version(int(r.Version), r.From); err != nil {
		return fmt.Errorf("%w: version %d from ordinal %d on: %w", ErrVersion, r.Version, r.From, err)
	}
	return nil
}
