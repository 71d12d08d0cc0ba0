package metasrv_test

import (
	"errors"
	"testing"

	"github.com/metasrv/metasrv"
)

// Appliers validate names, so all releases must accept the same characters.
func TestNamesHaveOnlyCharactersOfUnicode15(t *testing.T) {
	for name, want := range map[string]error{
		"\U0001fae8": nil,                        // Unicode 15.0
		"\U0001fae9": metasrv.ErrInvalidArgument, // Unicode 16.0
	} {
		if err := metasrv.ValidateName("name", name); !errors.Is(err, want) {
			t.Errorf("ValidateName(%+q) = %v, want %v", name, err, want)
		}
	}
}
