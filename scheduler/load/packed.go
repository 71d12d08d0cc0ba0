package load

// Packed is a Load in four bytes. The error is at most 0.05 %.
type Packed uint32

// Unknown is a Packed without a load.
const Unknown = ^Packed(0)

// Pack returns a load in four bytes.
func Pack(l Load) Packed {
	// The largest half stands for Unknown.
	return Packed(min(newHalf(l.Write), ^half(0)-1))<<16 | Packed(min(newHalf(l.Read), ^half(0)-1))
}

// Load returns the load, and false if it is Unknown.
func (p Packed) Load() (Load, bool) {
	if p == Unknown {
		return Load{}, false
	}
	return Load{Write: half(p >> 16).float(), Read: half(p).float()}, true
}
