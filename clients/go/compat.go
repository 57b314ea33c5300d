package treaty

import (
	"fmt"
	"os"
)

// isCompat03 reports whether the behaviour of 0.3 applies. The option overrides TREATY_COMPAT.
func isCompat03(option string) (bool, error) {
	if option == "" {
		option = os.Getenv("TREATY_COMPAT")
	}
	if option != "" && option != "0.3" && option != "0.4" {
		return false, fmt.Errorf("treaty: Compat (TREATY_COMPAT) must be 0.3 or 0.4, not %q", option)
	}
	return option == "0.3", nil
}
