package load

import "math"

// half is a load in 16 bits, without a sign: 6 bits of exponent and 10 bits of fraction. It holds
// loads from 10⁻⁶ to 10¹³ with an error of at most 0.05 %, and 0.
type half uint16

const (
	fractionBits = 10
	droppedBits  = 23 - fractionBits
	// bias is what the upper bits of a float32 have more than those of a half.
	bias = (127 - 20) << fractionBits
)

func newHalf(x float32) half {
	bits := (math.Float32bits(max(x, 0)) + 1<<(droppedBits-1)) >> droppedBits
	return half(min(max(bits, bias)-bias, math.MaxUint16))
}

func (h half) float() float32 {
	if h == 0 {
		return 0
	}
	return math.Float32frombits((uint32(h) + bias) << droppedBits)
}
