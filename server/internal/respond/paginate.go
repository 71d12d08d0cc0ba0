package respond

import (
	"cmp"
	"iter"

	"google.golang.org/protobuf/proto"
)

// Paginate calls add for each item until the page is full. Then it attaches the page to resp. It
// closes the page in any case.
//
// add may add any number of entries. The result is the token of the last item on the page, or "" if
// no items are left.
func Paginate[T any](p *Page, resp proto.Message, items iter.Seq2[T, error], add func(T) error, token func(T) string) (next string, _ error) {
	defer p.Close()
	var last T
	scanned := 0
	for item, err := range items {
		if err = cmp.Or(err, p.CheckContext()); err != nil {
			return "", err
		}
		if p.full(scanned) {
			next = token(last)
			break
		}
		if err := add(item); err != nil {
			return "", err
		}
		last = item
		scanned++
	}
	p.Attach(resp)
	return next, nil
}

// full reports whether the page ends after this number of items.
func (p *Page) full(scanned int) bool {
	return p.limit > 0 && (p.Count >= p.limit || len(p.encoded) >= p.budget.PageBytes || p.MaxScanned > 0 && scanned == p.MaxScanned)
}
