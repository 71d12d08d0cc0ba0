package respond

import (
	"cmp"
	"iter"

	"google.golang.org/protobuf/proto"
)

// Paginate calls add for each item until p is full, and attaches p to resp. add may append any
// number of entries. p is always closed.
//
// It returns the next page token, which is derived from the last item, or "" if no items are left.
func Paginate[T any](p *Page, resp proto.Message, items iter.Seq2[T, error], add func(T) error, token func(T) string) (next string, _ error) {
	defer p.Close()
	var last T
	scanned := 0
	for item, err := range items {
		if err = cmp.Or(err, p.CheckContext()); err != nil {
			return "", err
		}
		if p.isFull(scanned) {
			next = token(last)
			break
		}
		if err := add(item); err != nil {
			return "", err
		}
		last = item
		scanned++
	}
	p.AttachTo(resp)
	return next, nil
}

// isFull reports whether the page has reached its limit of entries, bytes or scanned items.
func (p *Page) isFull(scanned int) bool {
	return p.limit > 0 && (p.Count >= p.limit || len(p.encoded) >= p.budget.PageBytes || p.MaxScanned > 0 && scanned == p.MaxScanned)
}
