package load

// Packed is a Load compressed to four bytes, with a rounding error of at most 0.05 %.
type Packed uint32

// Unknown is the Packed value that marks missing data.
const Unknown = ^Packed(0)

// Pack compresses l to four bytes.
func Pack(l Load) Packed {
	// Clamp below the largest float16, whose bit pattern is reserved for Unknown.
	return Packed(min(newFloat16(l.Write), ^float16(0)-1))<<16 | Packed(min(newFloat16(l.Read), ^float16(0)-1))
}

// Load unpacks p. It returns false if p is Unknown.
func (p Packed) Load() (Load, bool) {
	if p == Unknown {
		return Load{}, false
	}
	return Load{Write: float16(p >> 16).float(), Read: float16(p).float()}, true
}
