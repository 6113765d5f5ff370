package receipt_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/receipt"
)

// Only epochs/former.toml has the signers of a compact receipt of epoch 1, if the first change has replaced one.
func TestFirstCompactReceiptWithArchive(t *testing.T) {
	t.Parallel()
	h := historyAt(8).replace(1, "n1", "alice")
	other := h.epochs[0]
	other.Limits.Sessions++
	for name, c := range map[string]struct {
		former []byte
		want   error
	}{
		"genuine": {h.epochs[0].Encode(), nil},
		"altered": {other.Encode(), receipt.ErrChain},
		"damaged": {[]byte("?"), receipt.ErrChain},
	} {
		dir := t.TempDir()
		must(0, os.Mkdir(filepath.Join(dir, "epochs"), 0o700))
		must(0, os.WriteFile(filepath.Join(dir, "epochs", "2.json"), h.changes[0].Encode(), 0o600))
		must(0, os.WriteFile(reconfig.Former(dir), c.former, 0o600))
		r := must(receipt.GetCompact(t.Context(), namedResult(h.epochs[0], "open", "open")))
		r.Changes = must(receipt.ReadChanges(dir))
		v, err := r.Verify(h.trust(2))
		if !errors.Is(err, c.want) || err == nil && (v.Basis != receipt.Backward || v.Epoch != 1) {
			t.Errorf("%s: got %+v and %v, want %v", name, v, err, c.want)
		}
	}
}
