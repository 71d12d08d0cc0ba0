// Package storetest supports tests of shared storage. It has a store in memory whose calls a test
// can delay or fail, and the contract that every shared.Store must keep.
package storetest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

// Memory is a shared.Store in memory. Its zero value is an empty store. Its calls never block, and
// ignore their context. Use Intercept for faults.
type Memory struct {
	// PageSize is the maximum number of objects that List returns. 0: no limit, and List sets
	// Object.Last.
	PageSize int

	mu      sync.Mutex
	objects map[string][]byte
}

// Create implements shared.Store.
func (m *Memory) Create(_ context.Context, key string, data []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.objects[key]; ok {
		return fmt.Errorf("%s: %w", key, shared.ErrExists)
	}
	if m.objects == nil {
		m.objects = map[string][]byte{}
	}
	m.objects[key] = bytes.Clone(data)
	return nil
}

// Get implements shared.Store.
func (m *Memory) Get(_ context.Context, key string) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	data, ok := m.objects[key]
	if !ok {
		return nil, fmt.Errorf("%s: %w", key, shared.ErrNotFound)
	}
	return bytes.Clone(data), nil
}

// List implements shared.Store.
func (m *Memory) List(_ context.Context, prefix, after string) ([]shared.Object, error) {
	page := m.list(prefix, after)
	if m.PageSize > 0 && len(page) > m.PageSize {
		page = page[:m.PageSize]
	} else if m.PageSize == 0 && len(page) > 0 {
		page[len(page)-1].Last = true
	}
	return page, nil
}

func (m *Memory) list(prefix, after string) (all []shared.Object) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for key, data := range m.objects {
		if strings.HasPrefix(key, prefix) && key > after {
			all = append(all, shared.Object{Key: key, Size: int64(len(data))})
		}
	}
	slices.SortFunc(all, func(a, b shared.Object) int { return strings.Compare(a.Key, b.Key) })
	return all
}

// Delete implements shared.Store.
func (m *Memory) Delete(_ context.Context, keys []string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, key := range keys {
		delete(m.objects, key)
	}
	return nil
}

// Keys returns the sorted keys that begin with prefix.
func (m *Memory) Keys(prefix string) (keys []string) {
	for _, o := range m.list(prefix, "") {
		keys = append(keys, o.Key)
	}
	return keys
}

// FlipBit damages an object, if it exists. bit is taken modulo the object's length in bits.
func (m *Memory) FlipBit(key string, bit int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if data := m.objects[key]; len(data) > 0 {
		data[bit/8%len(data)] ^= 1 << (bit % 8)
	}
}
