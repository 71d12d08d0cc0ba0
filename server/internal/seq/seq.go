// Package seq provides helpers for slices and for iter.Seq2[T, error], the iterator type that state
// reads return.
package seq

import "iter"

// Map returns a new slice with f applied to each element.
func Map[A, B any](in []A, f func(A) B) []B {
	out := make([]B, len(in))
	for i, a := range in {
		out[i] = f(a)
	}
	return out
}

// FromSlice returns an iterator that yields each of items with a nil error.
func FromSlice[T any](items []T) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for _, item := range items {
			if !yield(item, nil) {
				return
			}
		}
	}
}

// Filter yields the items for which keep returns true. Errors are always passed through.
func Filter[T any](items iter.Seq2[T, error], keep func(T) bool) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for item, err := range items {
			if (err != nil || keep(item)) && !yield(item, err) {
				return
			}
		}
	}
}

// FromPairs yields convert(key, value) for each pair, with a nil error.
func FromPairs[K, V, T any](pairs iter.Seq2[K, V], convert func(K, V) T) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for key, value := range pairs {
			if !yield(convert(key, value), nil) {
				return
			}
		}
	}
}
