// Package seq converts slices and iterators. Its iterators have the form that reads of the state
// have: each element comes with an error.
package seq

// Map returns the results of f for all elements of in.
func Map[A, B any](in []A, f func(A) B) []B {
	out := make([]B, len(in))
	for i, a := range in {
		out[i] = f(a)
	}
	return out
}
