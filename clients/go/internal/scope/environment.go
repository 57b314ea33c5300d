package scope

import (
	"errors"
	"os"
	"strings"
)

var errCompat = errors.New("TREATY_COMPAT asks for a behaviour that Treaty no longer has; follow the upgrade steps in the changelog, and unset it")

// CheckEnvironment refuses a TREATY_COMPAT that the program may rely on. Every entry point of the package calls it.
func CheckEnvironment() error {
	if value := strings.TrimSpace(os.Getenv("TREATY_COMPAT")); value != "" && value != "0.9" {
		return errCompat
	}
	return nil
}

// RequireEnvironment is CheckEnvironment for a constructor that returns no error. It panics.
func RequireEnvironment() {
	if err := CheckEnvironment(); err != nil {
		panic(err)
	}
}
