package load

// Packed is a Load in four bytes. The error is at most 0.05 %.
type Packed uint32

// Unknown is a Packed without a load.
const Unknown = ^Packed(0)

// Pack returns a load in four bytes.
func Pack(l Load) Packed {
	// The largest float16 stands for Unknown.
	return Packed(min(newFloat16(l.Write), ^float16(0)-1))<<16 | Packed(min(newFloat16(l.Read), ^float16(0)-1))
}

// Load returns the load, and false if it is Unknown.
func (p Packed) Load() (Load, bool) {
	if p == Unknown {
		return Load{}, false
	}
	return Load{Write: float16(p >> 16).float(), Read: float16(p).float()}, true
}
