package metasrvpb

import "fmt"

// Contains reports whether version is in the range. A nil range has only version 1.
func (x *DataVersionRange) Contains(version uint32) bool {
	return max(1, x.GetLowest()) <= version && version <= max(1, x.GetHighest())
}

// Phrase returns the range for messages, such as "version 1" or "versions 1 to 3".
func (x *DataVersionRange) Phrase() string {
	if x.GetLowest() == x.GetHighest() {
		return fmt.Sprintf("version %d", max(1, x.GetHighest()))
	}
	return fmt.Sprintf("versions %d to %d", x.GetLowest(), x.GetHighest())
}
