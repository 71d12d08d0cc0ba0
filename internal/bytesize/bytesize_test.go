package bytesize

import (
	"strings"
	"testing"
)

func TestFlag(t *testing.T) {
	for in, want := range map[string]string{
		"0": "0", "256MiB": "256MiB", "1024": "1KiB", "1536 KiB": "1536KiB", "2GiB": "2GiB", "7B": "7B", "1TiB": "1TiB", "1 GB": "1GB", "10mb": "10MB",
	} {
		var b Flag
		if err := b.Set(in); err != nil || b.String() != want {
			t.Errorf("%q is %s, %v; want %s", in, b.String(), err, want)
		}
	}
	for _, in := range []string{"", "MiB", "-1", "1.5GiB", "10M", "9999999999999TiB"} {
		if err := new(Flag).Set(in); err == nil || !strings.Contains(err.Error(), "must be a size") {
			t.Errorf("%q is refused with %v", in, err)
		}
	}
}
