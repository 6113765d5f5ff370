package equal

import (
	"os"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }
