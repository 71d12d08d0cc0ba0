package load

import "math"

// float16 is an unsigned 16-bit float with 6 exponent bits and 10 fraction bits. It represents 0,
// and values from 10⁻⁶ to 10¹³ with an error of at most 0.05 %.
type float16 uint16

const (
	fractionBits = 10
	droppedBits  = 23 - fractionBits
	// exponentBias is the difference between the exponent biases of a float32 and a float16,
	// shifted into place.
	exponentBias = (127 - 20) << fractionBits
)

func newFloat16(x float32) float16 {
	bits := (math.Float32bits(max(x, 0)) + 1<<(droppedBits-1)) >> droppedBits
	return float16(min(max(bits, exponentBias)-exponentBias, math.MaxUint16))
}

func (h float16) float() float32 {
	if h == 0 {
		return 0
	}
	return math.Float32frombits((uint32(h) + exponentBias) << droppedBits)
}
