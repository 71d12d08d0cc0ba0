// Package tree has the ordered map that holds the replicated state. The map is faster than the
// B-trees of libraries. docs/performance.md has the comparison.
package tree

import "strings"

// Map is an ordered map with cheap copies. Copies share pages. A map that writes to a shared page
// copies the page first.
//
// It is a B+tree. For each key, a page also has a head: eight bytes of the key, from the position
// where the page's keys begin to differ. A search compares heads, because fetching each key from
// another place in memory would take most of its time.
type Map struct {
	root *page
	// owner identifies the map in pages that aren't shared.
	owner *owner
	count int
}

// owner is identified by its address. It must not have size 0, because Go may give all values of
// size 0 the same address.
type owner struct{ _ byte }

// pageKeys is the number of keys in a full page. A page of this size just fits one of the size
// classes of Go's allocator (1,792 bytes).
const pageKeys = 36

// page is either a leaf with keys and values, or has children. Then its keys separate the children:
// keys[i] is the lowest key that children[i+1] can have.
type page struct {
	owner *owner
	// children is nil in a leaf. It is close to the fields that a search reads first.
	children *[pageKeys + 1]*page
	n        int32
	// skip is a number of bytes that all keys have in common.
	skip int32
	// heads has the eight bytes after the first skip bytes of each key, as a number. Missing bytes
	// are zeros.
	heads  [pageKeys]uint64
	keys   [pageKeys]string
	values [pageKeys][]byte
}

// New returns an empty map.
func New() *Map { return &Map{owner: new(owner)} }

// Len returns the number of keys.
func (t *Map) Len() int { return t.count }

// Copy returns a map with the same pairs. Changes to one map don't affect the other.
func (t *Map) Copy() *Map {
	t.owner = new(owner)
	return &Map{root: t.root, owner: new(owner), count: t.count}
}

// Get returns the value of a key.
func (t *Map) Get(key string) ([]byte, bool) { return t.Find(key).Value() }

// Place is the position of a key. It is valid until the map changes. The zero value means that
// there is no such key.
type Place struct {
	leaf *page
	i    int
}

// Value returns the value at the place. It returns false if there is no such key.
func (at Place) Value() ([]byte, bool) {
	if at.leaf == nil {
		return nil, false
	}
	return at.leaf.values[at.i], true
}

// Find returns the place of a key.
func (t *Map) Find(key string) Place {
	p := t.root
	if p == nil {
		return Place{}
	}
	for p.children != nil {
		p = p.children[p.childIndex(key)]
	}
	if i, found := p.search(key); found {
		return Place{leaf: p, i: i}
	}
	return Place{}
}

// Ascend calls yield with each pair from a key on, sorted by key, until yield returns false.
func (t *Map) Ascend(from string, yield func(string, []byte) bool) {
	if t.root != nil {
		t.root.ascend(from, yield)
	}
}

func (p *page) ascend(from string, yield func(string, []byte) bool) bool {
	if p.children == nil {
		i, _ := p.search(from)
		for ; i < int(p.n); i++ {
			if !yield(p.keys[i], p.values[i]) {
				return false
			}
		}
		return true
	}
	for i := p.childIndex(from); i <= int(p.n); i++ {
		if !p.children[i].ascend(from, yield) {
			return false
		}
		from = ""
	}
	return true
}

// childIndex returns the index of the child that can have a key.
func (p *page) childIndex(key string) int {
	i, found := p.search(key)
	if found {
		i++
	}
	return i
}

// search returns the index of a key, or the index of the first greater key.
func (p *page) search(key string) (int, bool) {
	head := headOf(key, int(p.skip))
	i := p.firstHead(head)
	if i < int(p.n) && p.heads[i] == head && p.keys[i] == key {
		return i, true
	}
	if p.n == 0 {
		return 0, false
	}
	// The first skip bytes were not compared yet.
	if prefix := p.keys[0][:p.skip]; !strings.HasPrefix(key, prefix) {
		if key < prefix {
			return 0, false
		}
		return int(p.n), false
	}
	return p.searchSameHead(i, head, key)
}

// firstHead returns the index of the first head that isn't less than the given one.
func (p *page) firstHead(head uint64) int {
	low, high := 0, int(p.n)
	for low < high {
		middle := (low + high) / 2
		if p.heads[middle] < head {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low
}

// searchSameHead searches for a key among the keys with the same head. The first of them is at
// index low.
func (p *page) searchSameHead(low int, head uint64, key string) (int, bool) {
	high := low
	for high < int(p.n) && p.heads[high] == head {
		high++
	}
	for low < high {
		middle := (low + high) / 2
		switch order := strings.Compare(p.keys[middle], key); {
		case order == 0:
			return middle, true
		case order < 0:
			low = middle + 1
		default:
			high = middle
		}
	}
	return low, false
}

// headOf returns the eight bytes after the first skip bytes of a key, as a number.
func headOf(key string, skip int) uint64 {
	rest := len(key) - skip
	switch {
	case rest >= 8:
		return bigEndian(key[skip:])
	case rest <= 0:
		return 0
	case len(key) >= 8: // the last eight bytes, without the bytes before skip
		return bigEndian(key[len(key)-8:]) << (8 * (8 - rest))
	}
	head := uint64(0)
	for i := range rest {
		head |= uint64(key[skip+i]) << (8 * (7 - i))
	}
	return head
}

func bigEndian(s string) uint64 {
	_ = s[7]
	return uint64(s[0])<<56 | uint64(s[1])<<48 | uint64(s[2])<<40 | uint64(s[3])<<32 |
		uint64(s[4])<<24 | uint64(s[5])<<16 | uint64(s[6])<<8 | uint64(s[7])
}

// refresh computes skip and the heads again.
func (p *page) refresh() {
	p.skip = 0
	if p.n > 0 {
		p.skip = int32(commonPrefixLen(p.keys[0], p.keys[p.n-1]))
	}
	for i := range p.n {
		p.heads[i] = headOf(p.keys[i], int(p.skip))
	}
}

// commonPrefixLen returns the length of the longest common prefix of two keys.
func commonPrefixLen(a, b string) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}
