// Package linear checks what clients of a cluster saw. It collects their operations and checks two
// things: whether they are linearizable (with porcupine), and whether the revisions in the
// responses keep their promises. It doesn't know the cluster, or how the operations were made.
package linear
