// Package bytesize parses the sizes in command-line flags, such as 256MiB.
package bytesize

import (
	"errors"
	"strconv"
	"strings"
)

// Flag is a flag value for a size in bytes, such as 256MiB.
type Flag uint64

// units lists the accepted size suffixes. A bare "M" is rejected, because it could mean MB or
// MiB.
var units = []struct {
	name  string
	bytes uint64
}{
	{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10},
	{"TB", 1e12}, {"GB", 1e9}, {"MB", 1e6}, {"KB", 1e3}, {"B", 1},
}

// Set parses a size, which is a number with or without a unit. Without a unit, it is in bytes.
func (b *Flag) Set(s string) error {
	number := strings.ToLower(strings.TrimSpace(s))
	factor := uint64(1)
	for _, u := range units {
		if n, found := strings.CutSuffix(number, strings.ToLower(u.name)); found {
			number = strings.TrimSpace(n)
			factor = u.bytes
			break
		}
	}
	n, err := strconv.ParseUint(number, 10, 64)
	if err != nil || n > 1<<62/factor {
		return errors.New("must be a size such as 256MiB or 1GB, or a number of bytes")
	}
	*b = Flag(n * factor)
	return nil
}

// String returns the size in the largest unit that gives a whole number.
func (b *Flag) String() string {
	for _, u := range units {
		if n := uint64(*b); n >= u.bytes && n%u.bytes == 0 {
			return strconv.FormatUint(n/u.bytes, 10) + u.name
		}
	}
	return "0"
}

// Type returns the name of the flag's type.
func (*Flag) Type() string { return "size" }
