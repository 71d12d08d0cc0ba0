// Package tree implements the copy-on-write ordered map that holds the replicated state.
// raftfsm/DESIGN.md compares it with third-party B-trees, which are slower.
package tree

import "strings"

// Map is an ordered map, implemented as a copy-on-write B+tree. Copies are cheap, because they
// share pages.
//
// Each page stores an inline abbreviation of each key: the eight bytes after the prefix that all
// keys of the page share. Searches compare abbreviations first, which avoids a cache miss per key.
type Map struct {
	root *page
	// owner tags the pages that this Map may modify in place.
	owner *ownerToken
	count int
}

// ownerToken is a copy-on-write ownership token, compared by address. It has a non-zero size,
// because zero-size values may share an address.
type ownerToken struct{ _ byte }

// maxPageKeys is the number of keys in a full page. A page of this size just fits one of the size
// classes of Go's allocator (1,792 bytes).
const maxPageKeys = 36

// page is a B+tree node. A leaf holds keys and values. In an inner page, keys[i] is the lower bound
// of children[i+1].
type page struct {
	owner *ownerToken
	// children is nil in a leaf. It is declared here to share a cache line with the other fields
	// that a search reads first.
	children *[maxPageKeys + 1]*page
	n        int32
	// prefixLen is the length of a prefix that all keys in the page share.
	prefixLen int32
	// abbrevs holds each key's first eight bytes after the shared prefix, big-endian and
	// zero-padded.
	abbrevs [maxPageKeys]uint64
	keys    [maxPageKeys]string
	values  [maxPageKeys][]byte
}

// New returns an empty map.
func New() *Map { return &Map{owner: new(ownerToken)} }

// Len returns the number of keys.
func (t *Map) Len() int { return t.count }

// Copy returns an independent copy of t in constant time.
func (t *Map) Copy() *Map {
	t.owner = new(ownerToken)
	return &Map{root: t.root, owner: new(ownerToken), count: t.count}
}

// Get returns the value of a key.
func (t *Map) Get(key string) ([]byte, bool) { return t.Find(key).Value() }

// Place is the location of a key in a Map, valid until the Map changes. The zero value means "not
// found".
type Place struct {
	leaf *page
	i    int
}

// Value returns the value of the key that Find located, or false if it was not found.
func (at Place) Value() ([]byte, bool) {
	if at.leaf == nil {
		return nil, false
	}
	return at.leaf.values[at.i], true
}

// Find returns the location of key, for use with Place.Value and Replace.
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

// Ascend calls yield for each pair with key >= from, in key order, until yield returns false.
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

// childIndex returns the index of the child whose range contains key.
func (p *page) childIndex(key string) int {
	i, found := p.search(key)
	if found {
		i++
	}
	return i
}

// search returns the index of the first key >= key, and whether it is an exact match.
func (p *page) search(key string) (int, bool) {
	abbrev := abbreviateKey(key, int(p.prefixLen))
	i := p.searchAbbrevs(abbrev)
	if i < int(p.n) && p.abbrevs[i] == abbrev && p.keys[i] == key {
		return i, true
	}
	if p.n == 0 {
		return 0, false
	}
	// The comparison above skipped the prefix that the page's keys share. A key without that prefix
	// sorts before or after the whole page.
	if prefix := p.keys[0][:p.prefixLen]; !strings.HasPrefix(key, prefix) {
		if key < prefix {
			return 0, false
		}
		return int(p.n), false
	}
	return p.searchEqualAbbrevs(i, abbrev, key)
}

// searchAbbrevs returns the first index i with p.abbrevs[i] >= abbrev, or p.n.
func (p *page) searchAbbrevs(abbrev uint64) int {
	low, high := 0, int(p.n)
	for low < high {
		middle := (low + high) / 2
		if p.abbrevs[middle] < abbrev {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low
}

// searchEqualAbbrevs binary-searches for key among the adjacent keys whose entry in p.abbrevs
// equals abbrev, starting at index low.
func (p *page) searchEqualAbbrevs(low int, abbrev uint64, key string) (int, bool) {
	high := low
	for high < int(p.n) && p.abbrevs[high] == abbrev {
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

// abbreviateKey returns key[skip:skip+8] as a big-endian integer, zero-padded if key is shorter.
func abbreviateKey(key string, skip int) uint64 {
	rest := len(key) - skip
	switch {
	case rest >= 8:
		return bigEndian(key[skip:])
	case rest <= 0:
		return 0
	case len(key) >= 8: // load the last eight bytes and shift out the prefix
		return bigEndian(key[len(key)-8:]) << (8 * (8 - rest))
	}
	abbrev := uint64(0)
	for i := range rest {
		abbrev |= uint64(key[skip+i]) << (8 * (7 - i))
	}
	return abbrev
}

func bigEndian(s string) uint64 {
	_ = s[7]
	return uint64(s[0])<<56 | uint64(s[1])<<48 | uint64(s[2])<<40 | uint64(s[3])<<32 |
		uint64(s[4])<<24 | uint64(s[5])<<16 | uint64(s[6])<<8 | uint64(s[7])
}

// recomputeAbbrevs recomputes p.prefixLen and p.abbrevs from p.keys.
func (p *page) recomputeAbbrevs() {
	p.prefixLen = 0
	if p.n > 0 {
		p.prefixLen = int32(commonPrefixLen(p.keys[0], p.keys[p.n-1]))
	}
	for i := range p.n {
		p.abbrevs[i] = abbreviateKey(p.keys[i], int(p.prefixLen))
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
