package build

import "fmt"

// MinimalTag selects the minimal build, which has no attacks, test tools or frozen cores (docs/security/audit.md).
// Files named *_minimal.go replace the code that it leaves out. A replacement only refuses: it must never make a
// replica behave differently from one of the full build.
const MinimalTag = "prime_minimal"

// Missing returns the error for a command, flag or format that the minimal build leaves out.
func Missing(what string) error {
	return fmt.Errorf("%s is not available in the minimal build; use the full build (built without -tags %s)",
		what, MinimalTag)
}
