package expr

import (
	"cmp"
	"math/bits"
)

// merger is an accumulator that can take the rows of another one of its type.
type merger interface{ merge(accumulator) }

func (c *counter) merge(other accumulator) { *c += *other.(*counter) }

func (s *sum) merge(other accumulator) {
	o := other.(*sum)
	s.count, s.exact, s.approximate = s.count+o.count, s.exact.Add(o.exact), s.approximate+o.approximate
}

func (e *extremum) merge(other accumulator) {
	if best := other.(*extremum).best; best != nil {
		_ = e.add([]Value{best}) // never fails
	}
}

func (v *variance) merge(other accumulator) {
	if o := other.(*variance); o.count > 0 {
		delta, share := o.mean-v.mean, o.count/(v.count+o.count)
		v.count, v.mean, v.squares = v.count+o.count, v.mean+delta*share, v.squares+o.squares+delta*delta*v.count*share
	}
}

// mergeRows adds a sliding frame to b in logarithmic time, from aligned blocks as in a segment
// tree. Subtracting the rows that leave the frame would lose the digits of floats.
func (p *partition) mergeRows(b *buffer, start, end int) (err error) {
	const smallestBlock = 8
	for start < end && err == nil {
		size := min(start&-start, 1<<(bits.Len(uint(end-start))-1))
		if size < smallestBlock {
			err = b.add(p.rows[start])
			start++
			continue
		}
		key := [2]int{start, size}
		if p.blocks[key] == nil {
			block := p.newBuffer()
			err = cmp.Or(p.mergeRows(block, start, start+size/2), p.mergeRows(block, start+size/2, start+size))
			p.blocks[key] = block.accumulator
		}
		b.accumulator.(merger).merge(p.blocks[key])
		start += size
	}
	return err
}
