// Package seq converts slices and iterators. Its iterators have the form that reads of the state
// have: each element comes with an error.
package seq

import "iter"

// Map returns the results of f for all elements of in.
func Map[A, B any](in []A, f func(A) B) []B {
	out := make([]B, len(in))
	for i, a := range in {
		out[i] = f(a)
	}
	return out
}

// Of returns the elements of a slice, without errors.
func Of[T any](items []T) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for _, item := range items {
			if !yield(item, nil) {
				return
			}
		}
	}
}

// Filter returns all errors of items, and the elements for which keep returns true.
func Filter[T any](items iter.Seq2[T, error], keep func(T) bool) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for item, err := range items {
			if (err != nil || keep(item)) && !yield(item, err) {
				return
			}
		}
	}
}

// FromPairs returns the result of convert for each key and its value, without errors.
func FromPairs[K, V, T any](pairs iter.Seq2[K, V], convert func(K, V) T) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for key, value := range pairs {
			if !yield(convert(key, value), nil) {
				return
			}
		}
	}
}
