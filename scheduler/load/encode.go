package load

import (
	"encoding/binary"
	"errors"
)

// EncodedBytes is the size of an encoded History.
const EncodedBytes = 2*(numSamples+hoursPerDay+1)*2 + 2*int(numHorizons)

// AppendBinary appends the encoded history to b.
func (h *History) AppendBinary(b []byte) ([]byte, error) {
	for _, t := range []*series{&h.write, &h.read} {
		for _, values := range [][]float16{t.samples[:], t.profile[:], {t.current}} {
			for _, v := range values {
				b = binary.LittleEndian.AppendUint16(b, uint16(v))
			}
		}
	}
	for _, e := range h.errors {
		b = append(b, e.seasonal, e.flat)
	}
	return b, nil
}

// UnmarshalBinary decodes the output of AppendBinary into h.
func (h *History) UnmarshalBinary(b []byte) error {
	if len(b) != EncodedBytes {
		return errors.New("this is not the history of a load")
	}
	next := func() (v float16) {
		v, b = float16(binary.LittleEndian.Uint16(b)), b[2:]
		return v
	}
	for _, t := range []*series{&h.write, &h.read} {
		for i := range t.samples {
			t.samples[i] = next()
		}
		for i := range t.profile {
			t.profile[i] = next()
		}
		t.current = next()
	}
	for i := range h.errors {
		h.errors[i].seasonal, h.errors[i].flat = b[2*i], b[2*i+1]
	}
	return nil
}
